// Package timeline interprets stored timestamps, given the periods in which a node's clock was wrong. Records are never
// rewritten. In a cluster whose clocks have always been right, every function returns its argument.
package timeline

import (
	"fmt"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"
)

const (
	// Probation is the running time after which a clock that has jumped is believed.
	Probation = 24 * time.Hour
	// MinJump is the smallest change of a clock that counts as a jump.
	MinJump = time.Hour
	// MaxDowntime is the longest forward jump that is routine, for a machine that is off at weekends.
	MaxDowntime = 3 * 24 * time.Hour
	// SaveInterval is how often a node records its clock. After a crash, a period may have lasted this much longer.
	SaveInterval = 5 * time.Minute

	maxPeriods = 128
)

// Key is the ledger key of the timeline.
var Key = []byte("nit")

// IsUnset reports whether a time is from before any release, as that of a machine with a dead battery is.
func IsUnset(t time.Time) bool { return t.Year() < 2025 }

// IsDue reports whether the time for some work has come. Work is never scheduled more than maxDelay ahead, so a later
// time is from a wrong clock.
func IsDue(at, now time.Time, maxDelay time.Duration) bool {
	return !now.Before(at) || at.Sub(now) > maxDelay+SaveInterval
}

// IsFuture reports whether the time of a past event must be wrong.
func IsFuture(t, now time.Time) bool { return t.Sub(now) > MinJump }

// A Kind says what is known about a Period.
type Kind int

// The kinds of Period.
const (
	Doubtful Kind = iota + 1 // either its clock or the one after the jump was wrong
	Wrong                    // the jump undid an earlier one
	Gap                      // the jump went forward and is on probation; Start is unused
	// Behind is the first reading after a jump back, and Next the last before it. It protects the records from the
	// moments until the node follows the other nodes' time.
	Behind
)

// A Period is a range of readings of one clock that ended with a jump. Its times are Unix seconds.
type Period struct {
	Kind  Kind  `cbor:"1,keyasint" json:"kind"`
	Start int64 `cbor:"2,keyasint" json:"start"`
	End   int64 `cbor:"3,keyasint" json:"end"`
	Next  int64 `cbor:"4,keyasint" json:"next"` // the reading after the jump
	// Index is a ledger index that follows all changes of the period. Add sets it.
	Index uint64 `cbor:"5,keyasint" json:"-"`
}

func (p Period) jump() time.Duration { return time.Unix(p.Next, 0).Sub(time.Unix(p.End, 0)) }

func (p Period) contains(t time.Time) bool {
	return p.Kind != Gap && t.Unix() >= p.Start && t.Add(-SaveInterval).Unix() <= p.End
}

// correct converts a time in p to the clock after the jump.
func (p Period) correct(t time.Time) time.Time {
	return time.Unix(min(t.Unix()+p.Next-p.End, p.Next), 0).UTC()
}

// A Timeline has the periods in the order in which they were recorded.
type Timeline struct {
	periods []Period
	encoded []cbor.RawMessage // with the fields of later releases
	err     error
}

// A Reader is a snapshot of the ledger.
type Reader interface {
	Get(key []byte) (value []byte, ok bool)
}

// A Writer is a transaction of the ledger.
type Writer interface {
	Reader
	Put(key, value []byte)
	Index() uint64
}

// Load reads the timeline. If its record is unreadable, nothing has any age, and Add returns the error.
func Load(tx Reader) (tl Timeline) {
	if data, ok := tx.Get(Key); ok {
		tl.err = cbor.Unmarshal(data, &tl.periods)
		if tl.err == nil {
			tl.err = cbor.Unmarshal(data, &tl.encoded)
		}
	}
	return tl
}

// Merge adds the periods in the record of another ledger, such as a later state of this one.
func Merge(tx Writer, record []byte) error {
	var periods []Period
	if err := cbor.Unmarshal(record, &periods); err != nil {
		return err
	}
	for _, p := range periods {
		if p.Kind == Gap {
			continue
		}
		if err := Add(tx, p); err != nil {
			return err
		}
	}
	return nil
}

// Add records a period, unless it is known. If there are too many, it drops the one with the smallest jump.
func Add(tx Writer, p Period) error {
	tl := Load(tx)
	if tl.err != nil {
		return fmt.Errorf("read the record of clock jumps: %w", tl.err)
	}
	drop, smallest := -1, 0
	for i, known := range tl.periods {
		known.Index = p.Index
		if known == p {
			return nil
		}
		if known.Kind == Gap && p.End-known.Next > int64(Probation.Seconds()) {
			drop = i
		}
		if known.jump().Abs() < tl.periods[smallest].jump().Abs() {
			smallest = i
		}
	}
	if drop < 0 && len(tl.periods) >= maxPeriods {
		drop = smallest
	}
	if drop >= 0 {
		tl.encoded = slices.Delete(tl.encoded, drop, drop+1)
	}

	p.Index = tx.Index()
	encoded, err := cbor.Marshal(p)
	if err != nil {
		return err
	}
	data, err := cbor.Marshal(append(tl.encoded, encoded))
	tx.Put(Key, data)
	return err
}

// AgeFrom returns the time from which the age of a record that is dated t counts. If the clock may have been wrong at t,
// that is when it was corrected. A jump adds nothing to the age during its probation.
func (tl Timeline) AgeFrom(t, now time.Time) time.Time {
	if tl.err != nil {
		return now
	}
	start := t
	for _, p := range tl.periods {
		if p.Kind == Behind && (p.Next > now.Unix() || !p.contains(t)) {
			continue
		}
		// Routine jumps must not accumulate, or nothing would age on a machine that is suspended every night.
		isRoutine := p.jump() > 0 && p.jump() <= MaxDowntime
		wasMiscorrected := p.jump() < 0 && !start.Equal(t) && IsFuture(start, now)
		if p.contains(t) || p.contains(start) && !isRoutine || wasMiscorrected {
			start = time.Unix(p.Next, 0).UTC()
		}
	}
	if start.Before(t) && !IsFuture(t, now) { // a correct clock may have shown t by now
		start = t
	}
	if confirmed := tl.Confirmed(now); !start.After(confirmed.Add(SaveInterval)) {
		return start.Add(now.Sub(confirmed))
	}
	return start
}

// Confirmed returns now without the forward jumps that are on probation.
func (tl Timeline) Confirmed(now time.Time) time.Time {
	for _, p := range slices.Backward(tl.periods) {
		if since := now.Sub(time.Unix(p.Next, 0)); p.Kind == Gap && since >= 0 && since < Probation {
			now = now.Add(-p.jump())
		}
	}
	return now
}

// Actual estimates when a past event that is dated t really happened.
func (tl Timeline) Actual(t, now time.Time) time.Time {
	if actual, _ := tl.ActualAt(t, 0); actual.After(t) || t.Sub(now) > SaveInterval {
		return actual
	}
	return t // a correct clock may have shown t by now
}

// Sub estimates the time from one past event, b, to another, a.
func (tl Timeline) Sub(a, b time.Time) time.Duration {
	now := time.Now()
	return tl.Actual(a, now).Sub(tl.Actual(b, now))
}

// IsAfter reports whether one past event followed another.
func (tl Timeline) IsAfter(a, b time.Time) bool { return tl.Sub(a, b) > 0 }

// Earliest is like Actual, for decisions in which it is safe to assume an earlier time, but not a later one.
func (tl Timeline) Earliest(t time.Time) time.Time {
	if actual, _ := tl.ActualAt(t, 0); actual.Before(t) {
		return actual
	}
	return t
}

// ActualAt is like Actual, for a change at a known ledger index. It also reports whether the clock was wrong.
func (tl Timeline) ActualAt(t time.Time, index uint64) (actual time.Time, wasWrong bool) {
	actual = t
	for _, p := range tl.periods {
		if p.Kind != Wrong || !p.contains(t) || index > p.Index {
			continue
		}
		actual, wasWrong = p.correct(t), true
		if t.Unix() <= p.End { // otherwise a later period may fit better
			break
		}
	}
	return actual, wasWrong
}
