package cluster

import (
	"testing"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

func TestSettingsRecordGolden(t *testing.T) {
	var got SettingsRecord
	err := replication.Unmarshal([]byte("\xa2\x01\x65paris\x02\x76[mail]\nlinks = 'each'\n"), &got)
	if err != nil || got.Node != "paris" || got.TOML != "[mail]\nlinks = 'each'\n" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestSettingsRecordWithConnectorGolden(t *testing.T) {
	var got SettingsRecord
	err := replication.Unmarshal([]byte("\xa3\x01\x65paris\x03\x6emx.example.org\x04\xa1\x66google\x81\x6bexample.org"), &got)
	want := SettingsRecord{MailHostname: "mx.example.org", Connectors: map[string][]string{"google": {"example.org"}}}
	if err != nil || !got.hasSameSettings(want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestNodeWithAnotherMailHostnameNeedsNoConnector(t *testing.T) {
	other := SettingsRecord{MailHostname: "mx.example.org", Connectors: map[string][]string{"google": {"example.org"}}}
	for hostname, want := range map[string]int{"": 1, "MX.example.org": 1, "paris.example.org": 0} {
		if got := (SettingsRecord{MailHostname: hostname}).MissingConnectors([]SettingsRecord{other, other}); len(got) != want {
			t.Errorf("%q lacks %q, want %d connectors", hostname, got, want)
		}
	}
}

func TestSettingsRecordWithSystemMailboxGolden(t *testing.T) {
	var got SettingsRecord
	err := replication.Unmarshal([]byte("\xa3\x01\x65paris\x05\x6dv@example.org\x06\xf5"), &got)
	if err != nil || !got.hasSameSettings(SettingsRecord{MailSystem: "v@example.org", HasFilter: true}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestSettingsRecordWithRelayGolden(t *testing.T) {
	var got SettingsRecord
	err := replication.Unmarshal([]byte("\xa2\x01\x65paris\x07\x81\x6bexample.org"), &got)
	if err != nil || !got.hasSameSettings(SettingsRecord{RelayDomains: []string{"example.org"}}) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestSettingsRecordWithRemoteFilterGolden(t *testing.T) {
	var got SettingsRecord
	err := replication.Unmarshal([]byte("\xa2\x01\x65paris\x08\xa5\x01\x64lmtp\x02\x63a:1\x03\x63b:2\x04\x63::1\x05\x61c"), &got)
	want := api.MailFilter{Protocol: "lmtp", Address: "a:1", NextHop: "b:2", Source: "::1", TLSName: "c"}
	if err != nil || got.RemoteFilter != want {
		t.Errorf("got %+v, %v", got, err)
	}
}
