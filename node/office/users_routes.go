package office

import "github.com/valise-mail/valise/authz"

func (p *Pages) usersRoutes() []route {
	list := page("/people", legacy(p.showPeople)).allow(authz.List, authz.AllAccounts).explainedBy(userMessage)
	user := page("/people/{id}", legacy(p.showPerson)).allow(authz.List, authz.AllAccounts).explainedBy(userMessage)
	return []route{
		list,
		list.action("/people", legacy(p.handleAddUser)).allow(authz.Put, authz.AllAccounts),
		user,
		user.action("/people/{id}", legacy(p.handleChangeUser)).allow(authz.Change, authz.AllAccounts),
		user.action("/people/{id}/invitation", legacy(p.handleInvite)).allow(authz.Change, authz.AllAccounts),
	}
}
