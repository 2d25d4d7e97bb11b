// Package csvtext keeps users' text in a CSV file from being run as a formula by a spreadsheet.
package csvtext

import "regexp"

// formulaStart matches where a spreadsheet would start a formula. In some locales, it also splits cells at semicolons.
var formulaStart = regexp.MustCompile(`(^|[;\t\r\n])([\s"]*[-=+@＝＋－＠])`)

// Cell returns text with an apostrophe wherever a formula could start.
func Cell(text string) string { return formulaStart.ReplaceAllString(text, "$1'$2") }
