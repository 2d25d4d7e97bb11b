package office

func (p *Pages) clusterRoutes() []route {
	return nil
}
