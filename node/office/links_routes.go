package office

func (p *Pages) linksRoutes() []route {
	return nil
}
