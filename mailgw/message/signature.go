package message

// This file recognises the first line of a signature or footer. Lines are trimmed and in lower case. A false match only
// moves the link block up.

import (
	"slices"
	"strings"
)

// isRule reports whether line only separates, like "--" or a row of underscores.
func isRule(line string) bool {
	return len(line) >= 2 && strings.Trim(line, " -_=*~+#/—–―‐─━═＝－＿＊ー～〜■□◆◇●○★☆") == ""
}

// maxSignatureLine is the length in characters of the longest line that isSignatureLine needs to examine.
const maxSignatureLine = 80

var (
	clientNames = []string{
		"iphone", "ipad", "ios", "android", "galaxy", "samsung", "huawei", "华为", "blackberry", "outlook", "windows",
		"gmail", "yahoo", "proton", "smartphone", "mobile",
	}
	sentFromPhrases = []string{
		"sent from", "sent with", "sent via", "get outlook", "von meinem", "gesendet von", "gesendet mit", "envoyé de",
		"envoyé à partir", "enviado d", "inviato da", "verstuurd vanaf", "verzonden van", "wysłane z", "отправлено",
		"gönderildi", "から送信", "에서 보냄", "发自", "從我的", "sendt fra", "skickat från", "lähetetty",
	}
)

// isSignatureLine reports whether line is a signature by itself, such as "-- Ann" or "Sent from my iPhone".
func isSignatureLine(line string) bool {
	has := func(s string) bool { return strings.Contains(line, s) }
	isAtEdge := func(s string) bool { return strings.HasPrefix(line, s) || strings.HasSuffix(line, s) }
	return strings.HasPrefix(line, "sent from my ") || strings.HasPrefix(line, "-- ") && len(strings.Fields(line)) <= 4 ||
		slices.ContainsFunc(sentFromPhrases, isAtEdge) && slices.ContainsFunc(clientNames, has) ||
		has("outlook") && (has(" ios") || has("android")) && len(strings.Fields(line)) <= 4
}

var closings = []string{
	"regards", "best regards", "kind regards", "warm regards", "with best regards", "with kind regards", "best wishes", "best",
	"all the best", "sincerely", "yours sincerely", "yours faithfully", "cheers", "thanks", "thank you", "many thanks",
	"thanks and regards", "thanks & regards",
	"mit freundlichen grüßen", "mit freundlichen grüssen", "mit freundlichem gruß", "freundliche grüße", "freundliche grüsse",
	"viele grüße", "beste grüße", "liebe grüße", "herzliche grüße", "gruß", "mfg",
	"cordialement", "bien cordialement", "bien à vous", "saludos", "un saludo", "saludos cordiales", "atentamente",
	"cordiali saluti", "distinti saluti", "atenciosamente", "cumprimentos", "met vriendelijke groet", "met vriendelijke groeten",
	"pozdrawiam", "z poważaniem", "с уважением", "saygılarımla", "此致", "祝好", "顺祝商祺", "順頌商祺", "敬具", "감사합니다",
	"よろしくお願いいたします", "よろしくお願いします",
}

// isClosing reports whether line is like "Best regards,", possibly followed by a translation.
func isClosing(line string) bool {
	if end := strings.IndexAny(line, "/|"); end >= 0 {
		line = line[:end]
	}
	return slices.Contains(closings, strings.TrimRight(line, " ,.!，。！"))
}

var (
	footerStarts = []string{
		"confidential", "disclaimer", "this e-mail", "this email", "this message", "the information", "diese e-mail",
		"diese nachricht", "ce message", "ce courriel", "este mensaje", "este correo", "esta mensagem", "questo messaggio",
		"dit bericht", "本邮件", "本郵件", "本メール", "このメール",
	}
	footerWords = []string{
		"confiden", "disclaimer", "intended", "addressee", "vertraulich", "bestimmt", "riservat", "vertrouwelijk", "保密", "機密",
	}
)

// isFooter reports whether line starts a legal notice.
func isFooter(line string) bool {
	return hasAnyPrefix(line, footerStarts) &&
		slices.ContainsFunc(footerWords, func(word string) bool { return strings.Contains(line, word) })
}
