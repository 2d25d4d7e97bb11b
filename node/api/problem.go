package api

// A Problem is an RFC 9457 error response, extended with a hint on what to do next.
type Problem struct {
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	Hint   string `json:"hint,omitempty"`
	// Code names some causes: name_taken, subfolder (one inside may not be changed), not_manager, into_itself, no_history,
	// same_content and blocked.
	Code string `json:"code,omitempty"`
	// Slimmed is set if a deletion was rejected because these messages depend on it.
	Slimmed *SlimmedMail `json:"slimmed,omitempty"`
	// Locks has up to 100 of the locks that a change would have to break first.
	Locks []FileLock `json:"locks,omitempty"`
}

func (p *Problem) Error() string {
	if p.Slimmed != nil {
		return p.Detail + p.Slimmed.list()
	}
	return p.Detail
}
