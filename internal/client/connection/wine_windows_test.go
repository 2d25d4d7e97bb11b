//go:build external

package connection

import (
	"bytes"
	"crypto/hmac"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"unicode/utf16"
	"unsafe"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/registry"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// TestSystemProxyUnderWine, in testnet/internal/tests/sync, runs these tests in a Wine prefix without a network.

// setInternetSettings writes the user's proxy settings, with automatic detection turned off.
func setInternetSettings(t *testing.T, proxies, bypass, scriptURL string) {
	if os.Getenv("VALISE_THROWAWAY_WINDOWS") == "" {
		t.Skip("this test overwrites the user's proxy settings")
	}
	clearProxyVariables(t)
	const version, direct, manual, script = 0x46, 1, 2, 4
	flags := uint32(direct)
	if proxies != "" {
		flags |= manual
	}
	if scriptURL != "" {
		flags |= script
	}
	value, _ := binary.Append(nil, binary.LittleEndian, []uint32{version, 0, flags})
	for _, text := range []string{proxies, bypass, scriptURL} {
		value = append(binary.LittleEndian.AppendUint32(value, uint32(len(text))), text...)
	}

	const path = `Software\Microsoft\Windows\CurrentVersion\Internet Settings\Connections`
	key, _, err := registry.CreateKey(registry.CURRENT_USER, path, registry.SET_VALUE)
	must.OK(t, err)
	defer key.Close()
	must.OK(t, key.SetBinaryValue("DefaultConnectionSettings", append(value, make([]byte, 32)...)))
}

// serveScript returns the URL of a script that chooses result for remoteURL.
func serveScript(t *testing.T, result string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/x-ns-proxy-autoconfig")
		fmt.Fprintf(w, "function FindProxyForURL(url, host) { return url == %q ? %q : 'DIRECT'; }", remoteURL, result)
	}))
	t.Cleanup(server.Close)
	return server.URL + "/proxy.pac"
}

func TestWindowsSettingsChooseTheProxy(t *testing.T) {
	p := startProxy(t, nil)
	for name, tt := range map[string]struct {
		proxies, bypass, script string
		wantTunnels             int32
	}{
		"no proxy":            {"", "", "", 0},
		"manual":              {p.address, "<local>;*.test", "", 1},
		"by scheme":           {"http=" + closedPort + ";https=" + p.address, "", "", 1},
		"bypassed":            {p.address, "<local>;*.example.com", "", 0},
		"script":              {closedPort, "", serveScript(t, "PROXY "+p.address+"; DIRECT"), 1},
		"script says direct":  {p.address, "", serveScript(t, "DIRECT"), 0},
		"script is not found": {p.address, "", "http://" + closedPort + "/proxy.pac", 1},
	} {
		t.Run(name, func(t *testing.T) {
			setInternetSettings(t, tt.proxies, tt.bypass, tt.script)
			p.tunnels.Store(0)
			transport := NewTransport(Timeout)
			if err := p.get(transport, remoteURL); tt.wantTunnels > 0 {
				must.OK(t, err)
			} else {
				wantError(t, err, "lookup valise.example.com")
			}
			must.OK(t, p.get(transport, p.server.URL))
			p.wantTunnels(t, tt.wantTunnels)
		})
	}
}

// It is the only test that sets a proxy variable, because net/http reads them once.
func TestEnvironmentOverridesWindowsSettings(t *testing.T) {
	system, environment := startProxy(t, nil), startProxy(t, nil)
	setInternetSettings(t, system.address, "", "")
	t.Setenv("HTTPS_PROXY", environment.address)
	must.OK(t, environment.get(NewTransport(Timeout), remoteURL))
	_ = environment.get(NewTransport(Timeout), "https://valise.localhost:9/") // the proxy fails the test if it gets this
	environment.wantTunnels(t, 1)
	system.wantTunnels(t, 0)
}

func TestProxyGetsTheWindowsLogin(t *testing.T) {
	for _, scheme := range windowsSchemes {
		t.Run(scheme, func(t *testing.T) {
			p := startProxy(t, requireLogin(scheme, ntlmChallenge(), isAnnsNTLMAnswer))
			setInternetSettings(t, p.address, "", "")

			setWindowsLogin(t, "password")
			must.OK(t, p.get(NewTransport(Timeout), remoteURL))

			setWindowsLogin(t, "outdated")
			wantError(t, p.get(NewTransport(Timeout), remoteURL), "rejected your Windows login")
			p.wantTunnels(t, 1)
		})
	}
}

// setWindowsLogin saves a domain password for the proxy's host. Wine has no login session, and uses that in its place.
func setWindowsLogin(t *testing.T, password string) {
	const domainPassword, forSession = 2, 1
	blob := utf16LE(password)
	credential := struct { // CREDENTIALW
		flags, kind     uint32
		target, comment *uint16
		written         windows.Filetime
		blobSize        uint32
		blob            *byte
		persist, _      uint32
		_, _            uintptr
		user            *uint16
	}{
		kind: domainPassword, target: windows.StringToUTF16Ptr("127.0.0.1"), user: windows.StringToUTF16Ptr(`CORP\ann`),
		blobSize: uint32(len(blob)), blob: &blob[0], persist: forSession,
	}
	write := windows.NewLazySystemDLL("advapi32.dll").NewProc("CredWriteW")
	if ok, _, err := write.Call(uintptr(unsafe.Pointer(&credential)), 0); ok == 0 {
		t.Fatal(err)
	}
}

func utf16LE(text string) []byte {
	encoded, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	return encoded
}

const ntlmNonce = "8 bytes!"

// ntlmChallenge returns a CHALLENGE_MESSAGE (MS-NLMP, section 2.2.1.2) from the domain CORP.
func ntlmChallenge() []byte {
	const flags = 0x00898205 // Unicode, NTLM with extended session security, and a domain as the target
	const headerSize = 48
	name := utf16LE("CORP")
	info := slices.Concat([]byte{2, 0, byte(len(name)), 0}, name, []byte{1, 0, byte(len(name)), 0}, name, make([]byte, 4))
	field := func(size, offset int) []byte { return []byte{byte(size), 0, byte(size), 0, byte(offset), 0, 0, 0} }
	return slices.Concat([]byte("NTLMSSP\x00\x02\x00\x00\x00"), field(len(name), headerSize),
		binary.LittleEndian.AppendUint32(nil, flags), []byte(ntlmNonce), make([]byte, 8),
		field(len(info), headerSize+len(name)), name, info)
}

// isAnnsNTLMAnswer verifies the NTLMv2 response (MS-NLMP, section 3.3.2) of CORP\ann, whose password is "password".
func isAnnsNTLMAnswer(message []byte) bool {
	if !bytes.HasPrefix(message, []byte("NTLMSSP\x00\x03")) {
		return false
	}
	sign := func(key, data []byte) []byte {
		mac := hmac.New(md5.New, key)
		mac.Write(data)
		return mac.Sum(nil)
	}
	size, offset := binary.LittleEndian.Uint16(message[20:]), binary.LittleEndian.Uint32(message[24:])
	response := message[offset:][:size]
	passwordHash, _ := hex.DecodeString("8846f7eaee8fb117ad06bdd830b7586c")
	key := sign(passwordHash, utf16LE("ANNCORP"))
	return hmac.Equal(response[:md5.Size], sign(key, append([]byte(ntlmNonce), response[md5.Size:]...)))
}
