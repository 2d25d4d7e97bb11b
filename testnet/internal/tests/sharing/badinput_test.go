package sharing

import (
	"bufio"
	"fmt"
	"maps"
	"math"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// junk is not an ID, a name, an address, a host, a number or a time.
const junk = "? \x01%"

// A schema is a JSON Schema in the OpenAPI document.
type schema struct {
	Ref        string `json:"$ref"`
	Type       any
	Items      *schema
	Properties map[string]schema
}

// badValues returns values of the right type, each with one unusual field.
func (s schema) badValues(named map[string]schema) (values []any) {
	switch {
	case s.Ref != "":
		return named[strings.TrimPrefix(s.Ref, "#/components/schemas/")].badValues(named)
	case s.Items != nil:
		for _, v := range s.Items.badValues(named) {
			values = append(values, []any{v})
		}
		return values
	case s.Type == "string":
		return []any{"", junk, "nobody@example.org", strings.Repeat("x", 5000)}
	case s.Type == "integer":
		return []any{-1, int64(math.MaxInt64)}
	case s.Type == "boolean":
		return []any{true}
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		for _, v := range s.Properties[name].badValues(named) {
			values = append(values, map[string]any{name: v})
		}
	}
	return append(values, struct{}{})
}

func TestBadInputToTheAPIIsNoServerError(t *testing.T) {
	s := start(t)
	document := decode[struct {
		Components struct{ Schemas map[string]schema }
		Paths      map[string]map[string]struct {
			Parameters  []struct{ In, Name string }
			RequestBody struct {
				Content map[string]struct{ Schema schema }
			}
		}
	}](s.ann.call("GET openapi.json", nil))
	file := s.ann.put("a", "content")
	ids := []string{
		url.PathEscape(junk), file, s.ann.mkdir("folder"), s.ann.link(file, api.Terms{}).ID,
		s.ann.sharedFolder("team", s.addUser("ben@example.org"), "read"),
	}

	for _, method := range []string{"get", "post", "patch", "put", "delete"} {
		for _, pattern := range slices.Sorted(maps.Keys(document.Paths)) {
			operation, exists := document.Paths[pattern][method]
			for i, id := range ids {
				if !exists || i > 0 && !strings.Contains(pattern, "{id}") {
					break
				}
				route := strings.ToUpper(method) + " " + strings.NewReplacer("/api/v1/", "", "{id}", id, "{version}", "1").Replace(pattern)
				check := func(query string, body any) {
					if r := s.ann.call(route+query, body); r.status == http.StatusInternalServerError {
						t.Errorf("%s%s with %.80v: %.300s", route, query, body, r.body)
					}
				}
				for _, p := range operation.Parameters {
					if p.In == "query" {
						check("?"+p.Name+"="+url.QueryEscape(junk), nil)
					}
				}
				for _, body := range operation.RequestBody.Content["application/json"].Schema.badValues(document.Components.Schemas) {
					check("", body)
				}
			}
		}
	}
}

func TestBadInputToAdminOperationsIsNoServerError(t *testing.T) {
	s := start(t)
	admin := reflect.ValueOf(s.admin())
	for i := range admin.NumMethod() {
		method, name := admin.Method(i), admin.Type().Method(i).Name
		if method.Type().NumIn() != 2 || !strings.HasSuffix(method.Type().In(1).Name(), "Request") {
			continue
		}
		for _, field := range reflect.VisibleFields(method.Type().In(1)) {
			if field.Type.Kind() != reflect.String {
				continue
			}
			request := reflect.New(method.Type().In(1)).Elem()
			for _, account := range []string{"Account", "Address", "Mailbox", "Of"} {
				if f := request.FieldByName(account); f.Kind() == reflect.String && name != "Offboard" && name != "DeleteAccount" {
					f.SetString(s.ann.Address)
				}
			}
			request.FieldByIndex(field.Index).SetString(junk)
			results := method.Call([]reflect.Value{reflect.ValueOf(s.ctx), request})
			if err, _ := results[len(results)-1].Interface().(error); err != nil && errkind.Of(err) == errkind.Internal {
				t.Errorf("%s with a bad %s: %v", name, field.Name, err)
			}
		}
	}
}

func TestBrokenUploadIsNoServerError(t *testing.T) {
	s := start(t)
	host := s.Host(0).Config().Listen.App
	for _, route := range []string{
		"PUT /api/v1/files?name=a", "PUT /api/v1/drive?path=a", "POST /api/v1/batch/upload", "PUT /remote.php/webdav/a",
	} {
		conn, err := net.Dial("tcp", host)
		must.OK(t, err)
		defer conn.Close()
		fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n{\r\nno length\r\n",
			route, host, s.ann.drive.Token)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		must.OK(t, err)
		if resp.StatusCode/100 != 4 {
			t.Errorf("%s: %s", route, resp.Status)
		}
	}
	for _, form := range []string{"no parts", "--b\r\nContent-Disposition: form-data; name=f; filename=a\r\n\r\ncut"} {
		action := s.ann.browser.page(s.app("/drive/" + api.DriveTop)).find(`action="(/drive/[^"]*)"[^>]*multipart`)
		s.ann.browser.send(http.MethodPost, s.app(action), form, "Content-Type", "multipart/form-data; boundary=b").
			want(http.StatusUnprocessableEntity)
	}
}
