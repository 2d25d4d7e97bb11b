package extract

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file shows a cell's number as its format code does. It omits what a search ignores, such as the grouping of thousands.

// localDate stands for the formats that follow the reader's system.
const localDate = `yyyy-mm-dd dd.mm.yyyy m/d/yyyy`

// builtInFormats are the codes that a workbook need not define.
var builtInFormats = map[string]string{
	"1": "0", "2": "0.00", "3": "0", "4": "0.00", "5": "0", "6": "0", "7": "0.00", "8": "0.00", "9": "0%", "10": "0.00%",
	"11": "0.00E+00", "14": localDate, "15": "d-mmm-yy", "16": "d-mmm", "17": "mmm-yy", "18": "h:mm AM/PM",
	"19": "h:mm:ss AM/PM", "20": "h:mm", "21": "h:mm:ss", "22": localDate + " h:mm", "31": "yyyy年m月d日", "37": "0", "38": "0",
	"39": "0.00", "40": "0.00", "41": "0", "42": "0", "43": "0.00", "44": "0.00", "45": "mm:ss", "46": "[h]:mm:ss",
	"57": "yyyy年m月", "58": "m月d日",
}

var formatToken = regexp.MustCompile(`(?i)"[^"]*"|[\\_*].|\[[^\]]*\]|general|am/pm|e[+-]0+|y+|m+|d+|h+|s+|.`)

// A numberFormat has the tokens of each section of a code: for positive numbers, negative ones and zero.
type numberFormat [][]string

func parseNumberFormat(code string) numberFormat {
	const maxTokens = 255
	f := numberFormat{nil}
	for _, token := range formatToken.FindAllString(code, maxTokens) {
		if token == ";" {
			f = append(f, nil)
		} else {
			f[len(f)-1] = append(f[len(f)-1], token)
		}
	}
	return f
}

// show returns the text of a cell. dayOffset converts its dates to those of a workbook that counts from 1900.
func (f numberFormat) show(value, dayOffset float64) string {
	var tokens []string
	if len(f) > 0 {
		tokens = f[0]
	}
	if slices.ContainsFunc(tokens, isDateToken) && value >= 0 && value < 3e6 {
		return showDate(tokens, value, dayOffset)
	}
	sign := ""
	if value < 0 && len(f) > 1 {
		tokens = f[1]
	} else if value < 0 {
		sign = "-"
	}
	return sign + showNumber(tokens, math.Abs(value))
}

func isDateToken(token string) bool { return strings.ContainsAny(token[:1], "ymdhsYMDHS") }

func isDigitToken(token string) bool { return token == "0" || token == "#" || token == "?" }

// literal returns the text that a token shows whatever the value is.
func literal(token string) string {
	switch token[0] {
	case '"', '\\':
		return strings.TrimSuffix(token[1:], `"`)
	case '_', '*':
		return " "
	case '[': // a colour, a condition, or a currency with a locale
		_, currency, _ := strings.Cut(strings.TrimSuffix(token, "]"), "[$")
		currency, _, _ = strings.Cut(currency, "-")
		return currency
	}
	return token
}

// significant removes the error of the binary fraction. Spreadsheets keep 15 digits.
func significant(value float64) float64 {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(value, 'e', 14, 64), 64)
	return rounded
}

func showNumber(tokens []string, value float64) string {
	first, point := slices.IndexFunc(tokens, isDigitToken), slices.Index(tokens, ".")
	if isFraction := slices.Contains(tokens, "/") && slices.Contains(tokens, "?"); first < 0 || isFraction || value > 1e21 {
		return strconv.FormatFloat(significant(value), 'f', -1, 64)
	}
	if point < 0 {
		point = len(tokens)
	}
	decimals := 0
	for i, token := range tokens {
		switch {
		case isDigitToken(token) && i > point:
			decimals++
		case token == "%":
			value *= 100
		case token == "," && !slices.ContainsFunc(tokens[i:], isDigitToken):
			value /= 1000
		case len(token) > 2 && strings.EqualFold(token[:1], "e"):
			return strconv.FormatFloat(value, 'E', decimals, 64)
		}
	}
	scale := math.Pow10(decimals) // halves are rounded up
	whole, fraction, _ := strings.Cut(strconv.FormatFloat(math.Round(significant(value*scale))/scale, 'f', decimals, 64), ".")
	return placeDigits(tokens, min(first, point), point, whole, strings.TrimRight(fraction, "0"))
}

// placeDigits fills the placeholders, starting at the decimal point. The token at first gets all remaining digits.
func placeDigits(tokens []string, first, point int, whole, fraction string) string {
	shown := make([]string, len(tokens))
	for i, token := range tokens {
		switch {
		case isDigitToken(token) && i > point && fraction != "":
			shown[i], fraction = fraction[:1], fraction[1:]
		case token != "," && token != "#" && token != "?":
			shown[i] = literal(token)
		}
	}
	for i := point - 1; i >= first && whole != ""; i-- {
		if isDigitToken(tokens[i]) {
			shown[i], whole = whole[len(whole)-1:], whole[:len(whole)-1]
		}
	}
	shown[first] = whole + shown[first]
	return strings.Join(shown, "")
}

var dateLayouts = map[string]string{
	"y": "06", "yy": "06", "yyy": "2006", "yyyy": "2006", "m": "1", "mm": "01", "mmm": "Jan", "mmmm": "January",
	"d": "2", "dd": "02", "ddd": "Mon", "dddd": "Monday", "s": "5", "ss": "05", "am/pm": "PM",
}

func showDate(tokens []string, days, dayOffset float64) string {
	const unixEpoch, secondsPerDay = 25569, 86400
	at := time.Unix(int64(math.Round((days+dayOffset-unixEpoch)*secondsPerDay)), 0).UTC()
	hour := at.Hour()
	if slices.ContainsFunc(tokens, func(token string) bool { return strings.EqualFold(token, "am/pm") }) {
		hour = (hour+11)%12 + 1
	}
	var text strings.Builder
	followsHour := false
	for i, token := range tokens {
		precedesSeconds := i+2 < len(tokens) && strings.EqualFold(tokens[i+2][:1], "s")
		switch code := strings.ToLower(token); {
		case code == "[h]", code == "[hh]":
			fmt.Fprintf(&text, "%0*d", len(code)-2, int64(math.Round(days*secondsPerDay))/3600)
			followsHour = true
		case code[0] == 'h':
			fmt.Fprintf(&text, "%0*d", min(len(code), 2), hour)
			followsHour = true
		case (code == "m" || code == "mm") && (followsHour || precedesSeconds):
			fmt.Fprintf(&text, "%0*d", len(code), at.Minute())
			followsHour = false
		case dateLayouts[code] != "":
			text.WriteString(at.Format(dateLayouts[code]))
		default:
			text.WriteString(literal(token))
		}
	}
	return text.String()
}
