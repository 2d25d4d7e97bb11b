package message

import (
	"bytes"
	"strings"
)

const (
	maxScannedLine    = 1000 // bytes examined at the start of each line
	quotedHeaderLines = 4    // a quoted header has its Sent, Date or To within this many lines, counting From
)

// plainScan is the state for scanning a text/plain part for a signature and for quoted mail. They determine where
// the download links are inserted.
type plainScan struct {
	line      []byte // the current line, up to maxScannedLine bytes
	sinceFrom int    // 1 on a line that begins with From:, 2 on the next, and so on; 0 before any
}

// scanPlainByte collects the start of the current line, and examines the line at its end.
func (t *textScan) scanPlainByte(c byte) {
	if c == '\n' {
		t.finishPlainLine()
		return
	}
	t.addToLine(c)
}

// addToLine collects a byte of the current line. In HTML, that is the text between two tags that break lines.
func (t *textScan) addToLine(c byte) {
	if !t.own.lineHasText {
		t.noteLineByte(c)
	}
	if len(t.plain.line) < maxScannedLine {
		t.plain.line = append(t.plain.line, c)
	}
}

// Prefixes of the header lines that mail clients put above a quoted message. They identify even a header that is too
// short for quotationScan.
var (
	fromWords = []string{
		"from:", "von:", "de :", "de:", "da:", "发件人:", "发件人：", "寄件者:", "差出人:", "from：",
		"van:", "od:", "от:", "kimden:", "gönderen:", "보낸 사람:",
	}
	sentWords = []string{
		"sent:", "date:", "to:", "gesendet:", "envoyé :", "inviato:", "enviado:", "发送时间:", "发送时间：", "日期:", "日期：",
		"收件人:", "收件人：", "寄件日期:", "送信日時:", "date：", "to：",
		"enviada em:", "enviado el:", "verzonden:", "aan:", "wysłano:", "wysłane:", "отправлено:", "кому:", "gönderildi:", "kime:",
		"보낸 날짜:", "받는 사람:",
	}
)

// finishPlainLine checks whether the completed line starts a signature or a quotation.
func (t *textScan) finishPlainLine() {
	p := &t.plain
	if string(bytes.TrimSuffix(p.line, []byte("\r"))) == "-- " { // RFC 3676, 4.3
		at := t.own.lineStart.point
		t.lastSeparator = &at
	}

	raw := bytes.TrimSpace(p.line)
	p.line = p.line[:0]
	t.own.nextLine()
	if p.sinceFrom > 0 {
		p.sinceFrom++
	}
	if t.isCalendar {
		t.calendar.addLine(string(raw))
		return
	}
	if t.hasQuotation {
		return
	}

	line := strings.ToLower(t.charset.decode(raw))
	switch {
	case t.quotation.addLine(line):
		t.hasQuotation = true
	case len(raw) == 0:
	case raw[0] == '>' && !bytes.HasPrefix(raw, []byte(">From ")):
		t.hasQuotation = true
	case isSeparatorLine(line):
		t.hasQuotation = true
	case strings.HasPrefix(line, "begin forwarded message"):
		t.hasQuotation = true
	case hasAnyPrefix(strings.Trim(line, "*"), fromWords):
		p.sinceFrom = 1
	case p.sinceFrom > 0 && p.sinceFrom <= quotedHeaderLines && hasAnyPrefix(strings.Trim(line, "*"), sentWords):
		t.hasQuotation = true
	}
	t.checkOwnText(line)
	t.addSample(raw...)
	t.addSample('\n')
}

// isSeparatorLine reports whether line is text between two runs of dashes, such as "-----Original Message-----" in any
// language.
func isSeparatorLine(line string) bool {
	inner := strings.Trim(line, "-")
	left := len(line) - len(strings.TrimLeft(line, "-"))
	right := len(line) - len(strings.TrimRight(line, "-"))
	inner = strings.TrimSpace(inner)
	isShortTitle := inner != "" && len(inner) < 60
	isPGP := strings.HasPrefix(inner, "begin pgp") || strings.HasPrefix(inner, "end pgp")
	return left >= 4 && right >= 4 && isShortTitle && !isPGP
}

func hasAnyPrefix(s string, prefixes []string) bool {
	for _, p := range prefixes {
		if strings.HasPrefix(s, p) {
			return true
		}
	}
	return false
}
