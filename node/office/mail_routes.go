package office

func (p *Pages) mailRoutes() []route {
	return nil
}
