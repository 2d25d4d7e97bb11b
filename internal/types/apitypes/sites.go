package apitypes

// PrimarySiteRequest sets the site that holds the majority of the votes. An empty Site clears the setting.
type PrimarySiteRequest struct {
	Site string `json:"site"`
}

// SiteStatus describes a site, and the effect of losing it now.
type SiteStatus struct {
	Name   string `json:"name"`
	Voters int    `json:"voters"`
	// SurvivesLoss means that the available nodes at the other sites could elect a leader and meet the write quorum,
	// and that the replication policy gives them a replica of every file.
	SurvivesLoss bool   `json:"survives_loss"`
	Reason       string `json:"reason,omitempty"` // why not, in English
}
