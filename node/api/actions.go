package api

// An Action is one request in an ActionBatch. Exactly one of Copy, Purge, Seen and Preview is set.
type Action struct {
	ID      string        `json:"id,omitempty"`      // of the entry, except with Preview
	Copy    *CopyRequest  `json:"copy,omitempty"`    // as POST drive/{id}/copy
	Purge   bool          `json:"purge,omitempty"`   // as DELETE drive/{id}
	Force   bool          `json:"force,omitempty"`   // with Purge
	Seen    bool          `json:"seen,omitempty"`    // as POST shared/{id}/seen
	Preview *AccessAction `json:"preview,omitempty"` // as POST access/preview
}

// An ActionBatch has independent actions, which run in no particular order.
type ActionBatch struct {
	Actions []Action `json:"actions"`
}

// ActionResults answers an ActionBatch in its order. If that takes long, it answers only the first actions. The others have
// not begun.
type ActionResults struct {
	Results []ActionResult `json:"results"`
}

// An ActionResult is the error of an action, or its response if it has one.
type ActionResult struct {
	Error   *Problem     `json:"error,omitempty"`
	Copy    BatchResult  `json:"copy,omitzero"`
	Preview AccessChange `json:"preview,omitzero"`
}
