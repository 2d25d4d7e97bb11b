package message

import (
	"strings"
	"testing"
)

const (
	germanText    = "Anbei das Angebot, bitte melden Sie sich."
	englishFooter = "This message and the files with it are for you only. If you have it by mistake, please tell the sender."
)

// checkOwnText checks that the link is inserted between own and rest, and in the language of own.
func checkOwnText(t *testing.T, contentType, own, rest, lang string) {
	t.Helper()
	for _, encoding := range []string{"8bit", "quoted-printable", "base64"} {
		in := mixed(textPart(t, contentType, encoding, own+rest), filePart("a.pdf", "x"))
		r := rewrite(t, stringReader(in), Options{}, "en")
		got := r.msg.texts[0].text.charset.decode([]byte(decodedText(r.rewritten, allLeaves(parseTree(t, r.rewritten))[0])))
		if !strings.HasPrefix(got, own) || !strings.HasSuffix(strings.TrimSpace(got), rest) || r.msg.Language() != lang {
			t.Errorf("%s: language %q, want %q and the link between %q and %q:\n%s", encoding, r.msg.Language(), lang, own, rest, got)
		}
	}
}

func TestSignatureEndsOwnText(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		"--", "-- ", "--\u00a0", "—", "___", "------------", "==========", "* * *", "━━━━━━━━", "Sent from my iPhone",
		"Get Outlook for iOS", "Von meinem iPad gesendet", "Envoyé de mon iPhone", "iPhoneから送信", "获取 Outlook for Android",
		"-- Anna Meier", "Skickat från min iPhone", "CONFIDENTIALITY NOTICE: Do not copy.",
		"This e-mail and its attachments are confidential.",
	} {
		checkOwnText(t, "text/plain; charset=utf-8", germanText+"\r\n", line+"\r\n"+englishFooter+"\r\n-- \r\nList", "de")
		checkOwnText(t, "text/html; charset=utf-8", germanText+"<br>", line+"<br>"+englishFooter, "de")
		checkOwnText(t, "text/html; charset=utf-8", "<p>"+germanText+"</p>", "<p><b>"+line+"</b></p>"+englishFooter, "de")
	}
	for _, tag := range []string{
		`<hr>`, `<div id="Signature">`, `<div dir=ltr class="x gmail_signature">`, `<br id="lineBreakAtBeginningOfSignature">`,
		`<p><a name="_MailAutoSig">`,
	} {
		checkOwnText(t, "text/html", "<div>"+germanText+"</div>", tag+englishFooter, "de")
	}
	checkOwnText(t, "text/plain; charset=iso-2022-jp", "ご確認ください。\r\n", "━━━━\r\n"+englishFooter, "ja")
}

func TestOrdinaryLinesDoNotEndOwnText(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"Preis\r\n-----", "- eins", "Mein iPhone ist weg", "Gesendet von Hamburg aus", "--force"} {
		checkOwnText(t, "text/plain", text+"\r\n"+germanText, "", "de")
	}
	for _, text := range []string{
		`<div style="display: none"><div>--</div><hr>--</div>`, `<a href="/?id=1&signature=2">x</a>`,
		`<table><tr><td><p>Preis</p></td><td><p>&mdash;</p></td></tr></table>`,
	} {
		checkOwnText(t, "text/html", text+germanText, "", "de")
	}
}

func TestUnmarkedFooterDoesNotDecideTheLanguage(t *testing.T) {
	t.Parallel()
	text := "Sehr geehrter Herr Meier,\r\n\r\n" + germanText + "\r\n\r\nAnna\r\n\r\n" + englishFooter
	checkOwnText(t, "text/plain", text, "", "de")
	checkOwnText(t, "text/html", strings.ReplaceAll(text, "\r\n", "<br>"), "", "de")
}

func TestClosingAboveASignatureEndsOwnText(t *testing.T) {
	t.Parallel()
	own := germanText + "\r\n\r\n"
	paragraphs := func(text string) string {
		return "<p class=MsoNormal>" + strings.ReplaceAll(text, "\r\n", "<o:p></o:p></p><p class=MsoNormal>") + "</p>"
	}
	for _, closing := range []string{"Mit freundlichen Grüßen / Best regards", "Viele Grüße,", "Thanks,", "Bien cordialement", "祝好！"} {
		signature := closing + "\r\n\r\nAnna Meier\r\nExample GmbH\r\n+49 30 1234\r\n____\r\n" + englishFooter
		checkOwnText(t, "text/plain; charset=utf-8", own, signature, "de")
		checkOwnText(t, "text/html; charset=utf-8", paragraphs(germanText), paragraphs(signature), "de")
		// A name alone is not a signature, and a first line is not a closing.
		checkOwnText(t, "text/plain; charset=utf-8", own+closing+"\r\nAnna\r\n", "-- \r\n"+englishFooter, "de")
	}
	checkOwnText(t, "text/plain", "Hallo,\r\nCheers!\r\n"+own+own+germanText, "", "de")
	checkOwnText(t, "text/plain", "Cheers!\r\nAlso:\r\n"+own+germanText, "", "de")
}

// Outlook marks the signature only in HTML.
func TestAlternativeWithAMarkedSignatureDecidesTheLanguage(t *testing.T) {
	t.Parallel()
	for own, want := range map[string]string{germanText: "de", "Anbei.": ""} {
		html := "Content-Type: text/html\r\n\r\n" + own + "<div id=Signature>" + englishFooter
		in := mixed(nested("alternative", "\r\n"+own+"\r\n"+englishFooter, html), filePart("a.pdf", "x"))
		if got := rewrite(t, stringReader(in), Options{}, "en").msg.Language(); got != want {
			t.Errorf("%s: got %q, want %q", own, got, want)
		}
	}
}

func TestSignatureNeverBecomesADelimiter(t *testing.T) {
	t.Parallel()
	in := mixed("Content-Type: text/html\r\n\r\nHello.<br>--b\r\n<br>Ann", filePart("a.pdf", "x"))
	in = strings.NewReplacer("--b", "--__", "boundary=b", "boundary=__").Replace(in)
	checkRewritten(t, []byte(in), rewrite(t, stringReader(in), Options{}, "en"))
}
