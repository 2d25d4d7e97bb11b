package web

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/format/filename"
)

// A Column describes a sortable column of a table with rows of type T.
type Column[T any] struct {
	Key     string // in the query parameter "sort", where a leading "-" reverses the order
	Label   string
	Compare func(a, b T) int
}

// A Heading is a column's heading, for the template "headings".
type Heading struct {
	Label string
	URL   string // sorts by this column, or reverses the order
	Order string // "ascending" or "descending" if the rows are sorted by this column
}

// SortTable sorts rows as the request's query says, or else by defaultSort, and returns the headings.
func SortTable[T any](r *http.Request, rows []T, defaultSort string, columns ...Column[T]) (headings []Heading) {
	query := r.URL.Query()
	query.Del("done")   // a confirmation is shown only once
	query.Del("offset") // a new order starts on the first page
	key, descending := strings.CutPrefix(cmp.Or(query.Get("sort"), defaultSort), "-")
	for _, column := range columns {
		heading := Heading{Label: column.Label}
		query.Set("sort", column.Key)
		if column.Key == key && descending {
			slices.SortStableFunc(rows, func(a, b T) int { return column.Compare(b, a) })
			heading.Order = "descending"
		} else if column.Key == key {
			slices.SortStableFunc(rows, column.Compare)
			heading.Order = "ascending"
			query.Set("sort", "-"+column.Key)
		}
		heading.URL = "?" + query.Encode()
		headings = append(headings, heading)
	}
	return headings
}

// TextColumn returns a column that is sorted like file names.
func TextColumn[T any](key, label string, text func(T) string) Column[T] {
	return Column[T]{key, label, func(a, b T) int { return filename.Compare(text(a), text(b)) }}
}

// NumberColumn returns a column that is sorted by a number, such as a size or a Unix time.
func NumberColumn[T any](key, label string, number func(T) int64) Column[T] {
	return Column[T]{key, label, func(a, b T) int { return cmp.Compare(number(a), number(b)) }}
}
