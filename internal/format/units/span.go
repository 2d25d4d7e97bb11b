package units

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

const (
	day     = 24 * time.Hour
	maxSpan = 292 * 365 * day // the range of time.Duration
)

var (
	spanPart  = regexp.MustCompile(`^(\d+(?:\.\d+)?)\s*([a-z]+)\s*`)
	isoSpan   = regexp.MustCompile(`^p((?:\d+[ymwd])*)(?:t((?:\d+[hms])+))?$`)
	spanUnits = map[string]time.Duration{
		"s":      time.Second,
		"sec":    time.Second,
		"second": time.Second,
		"m":      time.Minute,
		"min":    time.Minute,
		"minute": time.Minute,
		"h":      time.Hour,
		"hour":   time.Hour,
		"d":      day,
		"day":    day,
		"w":      7 * day,
		"week":   7 * day,
		"y":      365 * day,
		"year":   365 * day,
	}
	errSpan = errkind.Invalidf("expected a duration such as 8h, 90d, 12w or 1y")
)

// ParseSpan parses a duration such as "1h30m", "30d", "2 weeks" or ISO 8601's "P30D".
func ParseSpan(text string) (time.Duration, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return d, nil
	}
	if iso := isoSpan.FindStringSubmatch(text); iso != nil {
		// In ISO 8601, "M" means months before the "T", and minutes after it.
		text = strings.ReplaceAll(iso[1], "m", "month") + iso[2]
	}

	if text == "" {
		return 0, errSpan
	}

	// Add up the pairs of a number and a unit.
	var sum float64
	for text != "" {
		part := spanPart.FindStringSubmatch(text)
		if part == nil {
			return 0, errSpan
		}
		name := part[2]
		if len(name) > 2 { // accept plurals, but do not take "ms" for minutes
			name = strings.TrimSuffix(name, "s")
		}
		number, _ := strconv.ParseFloat(part[1], 64) // the syntax is valid; an overflow yields +Inf
		if name == "month" {
			return 0, errkind.Invalidf("months are not supported; use days, such as 30d")
		}
		if spanUnits[name] == 0 {
			return 0, errSpan
		}
		sum += number * float64(spanUnits[name])
		text = text[len(part[0]):]
	}

	if sum > float64(maxSpan) {
		return 0, errkind.Invalidf("the maximum is 292 years")
	}
	return time.Duration(sum), nil
}
