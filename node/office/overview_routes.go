package office

func (p *Pages) overviewRoutes() []route {
	if p.config.Site == nil {
		return nil
	}
	health := page("/health", legacy(p.showHealth))
	return []route{health, health.action("/health/{what}", legacy(p.handleClusterAction))}
}
