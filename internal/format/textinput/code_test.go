package textinput

import (
	"testing"
)

func TestCodeIsAcceptedAsPeopleTypeIt(t *testing.T) {
	t.Parallel()
	for _, typed := range []string{"012789", " 012 789\r\n", "012-789.", "０１２ー７８９\u3000", "٠١٢٧٨٩", "۰۱۲۷۸۹", "०१२७८९", "\u200e012\u00a0789\u200b"} {
		if got := Code(typed); got != "012789" {
			t.Errorf("%q: got %q", typed, got)
		}
	}
	if got := Code("ａｂ１２–CD34"); got != "ab12CD34" {
		t.Errorf("a long code: got %q", got)
	}
}
