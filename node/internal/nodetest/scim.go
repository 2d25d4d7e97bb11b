package nodetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// A SCIMClient plays a directory.
type SCIMClient struct {
	T     *testing.T
	Node  *Node
	Token string
}

// NewSCIMClient enables SCIM and returns the directory's client.
func NewSCIMClient(t *testing.T, n *Node) SCIMClient {
	t.Helper()
	status := must.Value[api.SCIMStatus](t)(n.Admin().ConfigureSCIM(t.Context(), api.SCIMRequest{NewToken: true}))
	return SCIMClient{T: t, Node: n, Token: status.Token}
}

// Do sends a request such as "GET /Users", and checks the status of the response.
func (c SCIMClient) Do(want int, request, body string) (response SCIMResponse) {
	c.T.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(c.T.Context(), method, c.Node.Directory.SCIMURL()+path, strings.NewReader(body))
	must.OK(c.T, err)
	r.Header.Set("Authorization", "Bearer "+c.Token)
	r.Header.Set("Content-Type", "application/scim+json")
	resp, err := http.DefaultClient.Do(r)
	must.OK(c.T, err)
	defer resp.Body.Close()

	data := must.Value[[]byte](c.T)(io.ReadAll(resp.Body))
	if resp.StatusCode != want {
		c.T.Fatalf("%.200s %.300s: status %d, want %d: %.300s", request, body, resp.StatusCode, want, data)
	}
	if want != http.StatusNoContent {
		must.OK(c.T, json.Unmarshal(data, &response))
	}
	return response
}

func (c SCIMClient) Patch(want int, path, operations string) SCIMResponse {
	c.T.Helper()
	return c.Do(want, "PATCH "+path, `{"schemas":["urn:ietf:params:scim:api:messages:2.0:PatchOp"],"Operations":[`+operations+`]}`)
}

func (c SCIMClient) Find(endpoint, filter string) []SCIMResponse {
	c.T.Helper()
	return c.Do(200, "GET "+endpoint+"?excludedAttributes=members&filter="+url.QueryEscape(filter), "").Resources
}

func (c SCIMClient) AddUser(name string) Employee {
	c.T.Helper()
	id := c.Do(201, "POST /Users", SCIMUser(name, "id-"+name)).ID
	return Employee{T: c.T, ID: authz.AccountID(id), Address: name + "@example.org"}.On(c.Node)
}

// AddGroup returns the path of a new group.
func (c SCIMClient) AddGroup(name string, members ...Employee) string {
	c.T.Helper()
	var values []string
	for _, member := range members {
		values = append(values, fmt.Sprintf(`{"value":%q}`, member.ID))
	}
	body := fmt.Sprintf(`{%s,"displayName":%q,"members":[%s]}`, SCIMGroupSchema, name, strings.Join(values, ","))
	return "/Groups/" + c.Do(201, "POST /Groups", body).ID
}

// SetActive requests a state, and returns the resulting one.
func (c SCIMClient) SetActive(e Employee, active bool) bool {
	c.T.Helper()
	return c.Patch(200, e.SCIMPath(), fmt.Sprintf(`{"op":"replace","path":"active","value":%t}`, active)).Active
}

func (c SCIMClient) RenameGroup(path, name string) {
	c.T.Helper()
	c.Patch(204, path, fmt.Sprintf(`{"op":"replace","path":"displayName","value":%q}`, name))
}

type SCIMResponse struct {
	ID, UserName, DisplayName, Detail string

	Active          bool
	TotalResults    int
	Name            any
	Emails, Members []struct{ Value string }
	Resources       []SCIMResponse
}

const (
	SCIMUserSchema  = `"schemas":["urn:ietf:params:scim:schemas:core:2.0:User"]`
	SCIMGroupSchema = `"schemas":["urn:ietf:params:scim:schemas:core:2.0:Group"]`
)

func SCIMUser(name, externalID string) string {
	return fmt.Sprintf(`{%s,"userName":"%s@example.org","externalId":%q,"active":true}`, SCIMUserSchema, name, externalID)
}

// WantGroups checks all groups, written as "Board[bob] Sales[ann bob]".
func WantGroups(t *testing.T, n *Node, want string) {
	t.Helper()
	var got []string
	for _, g := range must.Value[api.GroupsResponse](t)(n.Admin().Groups(t.Context())).Groups {
		got = append(got, fmt.Sprint(g.Name, g.Members))
	}
	WantEqual(t, "groups", strings.ReplaceAll(strings.Join(got, " "), "@example.org", ""), want)
}
