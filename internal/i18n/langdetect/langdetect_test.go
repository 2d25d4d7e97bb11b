package langdetect

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/i18n"
)

func TestSignaturesAndRelatedLanguagesDoNotMislead(t *testing.T) {
	t.Parallel()
	const (
		frenchFooter  = "\nCe message et ses pièces sont confidentiels. Si vous n'êtes pas le destinataire, merci de nous avertir dans la journée."
		englishFooter = "\nThis message and its attachments are confidential. Please tell the sender if you received it by mistake."
	)
	for text, want := range map[string]string{
		"Please see the attached report." + frenchFooter:                  "en",
		"Bonjour Ann, please see the attached report. Merci":              "en",
		"Anbei der Bericht, bitte prüfen." + frenchFooter:                 "de",
		"Bonjour Marc,\nCi-joint le plan.\nCordialement" + englishFooter:  "fr",
		"Report attached." + frenchFooter:                                 "",
		"Bonjour, voici votre devis. Cordialement" + englishFooter:        "fr",
		"Report attached.\n株式会社サンプル 営業部 やまだ":                              "",
		"Report attached.\n서울특별시 영업팀 김민수":                                 "",
		"Flights: Los Angeles, Las Vegas":                                 "",
		"Добрий день! Прошу переглянути договір, який я надіслав. Дякую":  "",
		"Здравейте, изпращам ви договора. Благодаря, поздрави":            "",
		"Salam, bu bir müqavilədir, xahiş edirəm nəzərdən keçirəsiniz":    "",
		"Goeie dag, die verslag is aangeheg. Ek het dit vir jou gestuur.": "",
		"Bon dia, us envio el pressupost amb les dades. Moltes gràcies":   "",
	} {
		if got := Of(text).Language; got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestCommonWordsBelongToOneLanguage(t *testing.T) {
	t.Parallel()
	owners := map[string]i18n.Lang{}
	for _, lang := range i18n.Languages() {
		for word := range strings.FieldsSeq(lang.Messages("mail.detection.")["mail.detection.common_words"]["other"]) {
			if owner, taken := owners[word]; taken || word != strings.ToLower(word) {
				t.Errorf("%s: %q is not in lower case, or also belongs to %q", lang, word, owner)
			}
			owners[word] = lang
		}
	}
}

func FuzzDetectLanguage(f *testing.F) {
	for _, text := range []string{"Bonjour, ci-joint le plan.", "您好，請查收。", "資料を添付します。", "Добрый день! Спасибо."} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if lang := Of(text).Language; lang != "" && !i18n.Lang(lang).Supported() {
			t.Errorf("got the unsupported language %q", lang)
		}
	})
}
