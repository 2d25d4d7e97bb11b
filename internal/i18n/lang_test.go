package i18n

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAppsAndConsoleKeepTheirLanguages(t *testing.T) {
	t.Parallel()
	ofApps := []Lang{English, German, "es", "fr", Chinese}
	ofConsole := []Lang{English, German, Chinese}
	for _, lang := range ofApps {
		for key := range English.Messages("") {
			isRequired := !key.isForConsole() || slices.Contains(ofConsole, lang)
			if isRequired && lang.locale().messages[key] == nil {
				t.Errorf("%s: %s is missing", lang, key)
			}
		}
	}
	if got := AppLanguages(); !slices.Equal(got, ofApps) {
		t.Errorf("the apps offer %v, want %v", got, ofApps)
	}
	if got := consoleLanguages(); !slices.Equal(got, ofConsole) {
		t.Errorf("the console offers %v, want %v", got, ofConsole)
	}
}

func TestOnlyOperatorsSeeTheConsolesMessages(t *testing.T) {
	t.Parallel()
	forOperators := []string{
		"node/web/console/",
		"node/api/apitext/accessreport.go",
		"internal/types/mailreport/explain.go",
		"node/mail/compose/testmessage.go",
		"node/mailbox/systemsender.go", // its test message
	}
	for _, ref := range findReferences(t) {
		isAllowed := slices.ContainsFunc(forOperators, func(path string) bool { return strings.HasPrefix(ref.file, path) })
		if ref.key.isForConsole() && !isAllowed {
			t.Errorf("%s: %s is for the console, so not every language of the apps has it", ref.file, ref.key)
		}
	}
}

func TestEveryLanguageHasEveryMessageThatRecipientsSee(t *testing.T) {
	t.Parallel()
	required := English.Messages("recipient.", "mail.", "format.", "footer.", "chat.", "error.server_busy")
	inTheAppsLanguage := English.Messages(
		"mail.admin_change.",
		"mail.code.add_email.",
		"mail.code.confirm.",
		"mail.lock.",
		"mail.login_change.",
		"mail.lost.",
		"mail.returned.",
		"mail.withheld.",
	)
	for key := range inTheAppsLanguage {
		delete(required, key)
	}
	for _, ref := range findReferences(t) {
		if message := English.locale().messages[ref.key]; message != nil && strings.HasPrefix(ref.file, "node/web/filesserver/") {
			required[ref.key] = message
		}
	}
	for _, lang := range Languages() {
		for key := range required {
			if lang.locale().messages[key] == nil {
				t.Errorf("%s: %s is missing", lang, key)
			}
		}
	}
}

func TestMissingMessageFallsBackToEnglish(t *testing.T) {
	t.Parallel()
	// In Russian, 21 would select the form "one".
	if got, want := Lang("ru").T("drive.viewer.pages", "count", 21), English.T("drive.viewer.pages", "count", 21); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBrowserLanguagesAreMatchedByScript(t *testing.T) {
	t.Parallel()
	for accept, want := range map[string][2]Lang{ // for a recipient, and in the web app
		"zh-HK":              {"zh-TW", Chinese},
		"zh-mo":              {"zh-TW", Chinese},
		"zh-Hant":            {"zh-TW", Chinese},
		"zh-Hans-CN":         {Chinese, Chinese},
		"zh-Hans-HK":         {Chinese, Chinese},
		"zh":                 {Chinese, Chinese},
		"PT-br":              {"pt", English},
		"fr-CH, de;q=0.8":    {"fr", "fr"},
		"it-CH, de;q=0.8":    {"it", German},
		"sv, nl-BE;q=0.5":    {"nl", English},
		"sv":                 {"it", English},
		"und":                {"it", English},
		"not a language tag": {"it", English},
	} {
		if got := [2]Lang{ChooseForRecipient(accept, "it"), ChooseForApp(accept, "it")}; got != want {
			t.Errorf("%q: got %v, want %v", accept, got, want)
		}
	}
}

func TestLocalSizesDatesAndPlurals(t *testing.T) {
	t.Parallel()
	day := time.Date(2027, 3, 2, 0, 0, 0, 0, time.UTC)
	pages := func(lang Lang) (texts []string) {
		for _, n := range []int{1, 2, 5, 11, 21, 22} {
			texts = append(texts, lang.T("recipient.preview.pages", "count", n))
		}
		return texts
	}
	for _, c := range [][2]string{
		{Lang("fr").Size(4_200_000), "4,2 Mo"},
		{Lang("fr").Quota(20 << 30), "20 Gio"},
		{Lang("ru").Size(4_200_000), "4,2 МБ"},
		{Lang("ru").Size(22), "22 байта"},
		{Lang("fr").Day(day), "2 mars 2027"},
		{Lang("ja").Day(day), "2027年3月2日"},
		{strings.Join(pages("ru"), ", "), "1 страница, 2 страницы, 5 страниц, 11 страниц, 21 страница, 22 страницы"},
		{strings.Join(pages("pl"), ", "), "1 strona, 2 strony, 5 stron, 11 stron, 21 stron, 22 strony"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
