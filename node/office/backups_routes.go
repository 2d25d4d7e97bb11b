package office

func (p *Pages) backupsRoutes() []route {
	return nil
}
