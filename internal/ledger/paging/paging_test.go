package paging

import (
	"context"
	"errors"
	"testing"
)

var errFailed = errors.New("failed")

func TestPagesEndAtTheLastPageOrTheFirstError(t *testing.T) {
	t.Parallel()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	readLetter := func(text string, from []byte) (page byte, next []byte, err error) {
		if int(from[0])+1 < len(text) {
			next = []byte{from[0] + 1}
		}
		return text[from[0]], next, nil
	}
	for _, test := range []struct {
		ctx     context.Context
		viewErr error
		want    string
	}{
		{t.Context(), nil, "abc"},
		{t.Context(), errFailed, "failed"},
		{cancelled, nil, "context canceled"},
	} {
		view := func(fn func(string) error) error { return errors.Join(fn("abc"), test.viewErr) }
		got := ""
		for letter, err := range Pages(test.ctx, view, []byte{0}, readLetter) {
			if err != nil {
				got += err.Error()
				continue
			}
			got += string(letter)
		}
		if got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

func TestUpdateUntilDoneFollowsTheCommittedRun(t *testing.T) {
	t.Parallel()
	for updateErr, wantLeft := range map[error]int{nil: 0, errFailed: 2} {
		left := 3
		update := func(_ context.Context, fn func(*int) error) error {
			stale := 1 // the first run sees only one item, and conflicts
			return errors.Join(fn(&stale), fn(&left), updateErr)
		}
		err := UpdateUntilDone(t.Context(), update, func(items *int) (bool, error) {
			*items--
			return *items > 0, nil
		})
		if left != wantLeft || !errors.Is(err, updateErr) {
			t.Errorf("got %d items and error %v, want %d and %v", left, err, wantLeft, updateErr)
		}
	}
}
