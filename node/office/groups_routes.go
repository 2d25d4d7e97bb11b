package office

func (p *Pages) groupsRoutes() []route {
	return nil
}
