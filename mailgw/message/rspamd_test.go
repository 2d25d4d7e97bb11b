//go:build external

package message

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/rspamdtest"
)

func TestRewritingTriggersNoSpamRuleAboutStructure(t *testing.T) {
	t.Parallel()
	rspamd := rspamdtest.Start(t)
	check := func(name string, in []byte, lang string) {
		r := rewrite(t, bytes.NewReader(in), Options{}, lang)
		if len(r.extracted) == 0 {
			return
		}
		for _, until := range []time.Time{{}, time.Unix(2e9, 0)} {
			block := testBlock(r.msg, r.extracted, lang)
			block.Until = until
			var out bytes.Buffer
			must.OK(t, r.msg.WriteRewritten(&out, nil, block))
			rules := rspamd.NewPenalties(t, r.original, out.Bytes())
			// This rule compares the lengths of the link and the text, whatever the structure. Its full score is 2.2.
			rules = slices.DeleteFunc(rules, func(rule string) bool {
				return rule == "HFILTER_URL_ONLY" && rspamd.Symbols(t, out.Bytes())[rule] < 0.5
			})
			if len(rules) > 0 {
				t.Errorf("%s in %s, expiry %v: %v", name, lang, !until.IsZero(), rules)
			}
		}
	}

	for name, c := range structureCases() {
		for _, lang := range Languages() {
			check(name, []byte(c.in), lang)
		}
	}
	messages := goldenMessages(t)
	if dir := os.Getenv("VALISE_MAIL_CORPUS"); dir != "" {
		maps.Copy(messages, readCorpus(t, dir))
	}
	for name, in := range messages {
		check(name, in, "en")
	}
}
