package api

// DLPRequest changes the settings for data loss prevention (DLP). Empty fields keep their values, and the zero value
// changes nothing. Every change discards the stored verdicts.
type DLPRequest struct {
	URL         string `json:"url,omitempty"`
	Method      string `json:"method,omitempty"`
	MaxSize     int64  `json:"max_size,omitempty"`
	TestText    string `json:"test_text,omitempty"`
	Unscannable string `json:"unscannable,omitempty"`
	Recheck     bool   `json:"recheck,omitempty"` // only discard the verdicts
	Off         bool   `json:"off,omitempty"`
}

// DLP has the cluster's settings for data loss prevention. They are empty while it is off.
type DLP struct {
	URL         string `json:"url,omitempty"`         // of the ICAP service
	Method      string `json:"method,omitempty"`      // REQMOD or RESPMOD
	MaxSize     int64  `json:"max_size,omitempty"`    // the scanner's size limit in bytes
	TestText    string `json:"test_text,omitempty"`   // a text that the scanner's rules block
	Unscannable string `json:"unscannable,omitempty"` // "block" or "allow"
	TextOnly    bool   `json:"text_only,omitempty"`   // the scanner reads only plain text, so other files are unscannable

	Containers []string `json:"containers,omitempty"` // those that the scanner reads; files in others are unscannable
}

// A ScannerTest reports what a scanner did with a test file.
type ScannerTest struct {
	Scanner string `json:"scanner"` // "virus" or "DLP"
	Marked  bool   `json:"marked"`  // the file must be blocked; otherwise, it must pass
	Size    int64  `json:"size"`
	Result  string `json:"result"` // "passed", "blocked", "unscanned" or "failed"
	Reason  string `json:"reason,omitempty"`

	Container string `json:"container,omitempty"` // the format that holds the mark, which a scanner need not read
}

// IsCorrect reports whether the scanner has treated the file as it should.
func (t ScannerTest) IsCorrect() bool {
	return t.Marked && t.Result == "blocked" || !t.Marked && t.Result == "passed"
}

// ScannersTested is the result of testing a node's scanners.
type ScannersTested struct {
	Tests []ScannerTest `json:"tests"`
}

// ScannerTestRequest is the request for testing a node's scanners.
type ScannerTestRequest struct{}
