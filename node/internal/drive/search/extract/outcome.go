package extract

// An Outcome says how much of a document could be read. Nodes store and exchange its values.
type Outcome uint8

// The outcomes. Those after TooLarge are unknown to release 0.4.0.
const (
	NotRead Outcome = iota
	Complete
	Partial
	NoText
	Encrypted
	Damaged
	TooLarge
	NoConverter      // for the files that it contains
	UnsupportedParts // it contains only such documents
	AwaitsConverter  // it may have some text already
	Scanned
	PartlyScanned

	MaxOutcome = PartlyScanned
)

// A Pass limits the programs that a reading may use. A document that needs more is read again by a later pass, so that slow work
// delays no quick work.
type Pass int

// The passes, in order.
const (
	Direct Pass = iota
	Conversion
	Recognition
	Finished
)

// NextPass returns the pass that a document needs, and whether this machine has the programs for it.
func NextPass(format Format, soFar Outcome) (next Pass, canRun bool) {
	switch next = soFar.nextPass(); {
	case next == Finished, format == Unsupported:
		return Finished, false
	case next == Recognition, format == TIFF:
		return Recognition, TIFF.CanRead()
	case format.converter() != "":
		return Conversion, format.CanRead()
	}
	return next, next == Direct || len(installed()) > 0
}

func (o Outcome) nextPass() Pass {
	switch o {
	case NotRead:
		return Direct
	case AwaitsConverter:
		return Conversion
	case Scanned, PartlyScanned:
		return Recognition
	}
	return Finished
}

// Improves reports whether o is from a later pass than another outcome of the same document.
func (o Outcome) Improves(other Outcome) bool { return o.nextPass() > other.nextPass() }
