package replication

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/raftstore"
)

// A replica has two Pebble databases on disk: the Raft log, and the state, to which committed entries are applied.
// Installing a snapshot creates a new state, and the file CURRENT names the one in use.

// openFiles opens the log and the state and reconciles them. On error it closes both.
func (db *DB) openFiles() (err error) {
	db.disk = watchDisk(db.config.FS)
	db.dir = &ledgerDir{fs: db.config.FS, logFS: db.disk, dir: db.config.Dir, cache: db.config.Cache, fatal: db.fatal}
	current, err := db.dir.currentStateName()
	if err != nil {
		return err
	}
	if current == "" {
		return fmt.Errorf("%s: %w", db.config.Dir, ErrNoLedger)
	}
	if err := db.dir.removeOldStates(current); err != nil {
		return err
	}

	db.logDB, err = db.dir.openLog()
	if err != nil {
		if errors.Is(err, pebble.ErrDBDoesNotExist) {
			return fmt.Errorf("%s: state without its log: %w", db.config.Dir, ErrNoLedger)
		}
		return fmt.Errorf("log: %w", err)
	}

	st, err := db.dir.openState(current)
	if err != nil {
		return errors.Join(err, db.logDB.Close())
	}
	db.states = newStates(st, db.dropState)
	defer func() {
		if err != nil {
			err = errors.Join(err, db.closeFiles())
		}
	}()

	db.log, err = raftstore.NewLogStore(pebbleutil.Unwrap(db.logDB), db.fatal)
	if err != nil {
		return err
	}

	if err := db.missed.load(db.log); err != nil {
		return err
	}
	if err := db.openSnapshots(st); err != nil {
		return err
	}
	if err := db.loadMachine(); err != nil {
		return err
	}
	return db.prepareRun(st)
}

// openSnapshots sets up the snapshot store, and aligns the log with the last snapshot, if any.
func (db *DB) openSnapshots(st *stateDB) error {
	db.snapshots = &snapshotStore{dir: db.dir, states: db.states, fatal: db.fatal}
	meta, err := readSnapshotMeta(pebbleutil.Unwrap(st.pdb))
	if err != nil || meta == nil {
		return err
	}
	db.snapshots.meta = meta
	return db.log.ReconcileWithSnapshot(meta.Index, meta.Term)
}

// loadMachine creates the Raft state machine from the current state.
func (db *DB) loadMachine() error {
	db.machine = &machine{
		self:                string(db.config.ID),
		maxFormat:           db.config.maxFormat,
		fatal:               db.fatal,
		states:              db.states,
		onApplied:           db.onApplied,
		onSnapshotInstalled: db.onSnapshotInstalled,
		onRollback:          db.startIncarnation,
		takeInstalled:       db.snapshots.takePending,
	}
	return db.machine.load()
}

// prepareRun records the point from which this run of the node starts, and sets up the proposer of its writes.
func (db *DB) prepareRun(st *stateDB) (err error) {
	if db.log.Last > 0 {
		var last raft.Log
		if err := db.log.Read(db.log.Last, &last); err != nil {
			return err
		}
		db.lastAppendAtOpen = last.AppendedAt
	}

	// Start a new incarnation, the number that distinguishes this run's proposals from those of earlier runs.
	logExisted := db.log.WasEverOpened() // the log has been used before, even if it lost entries
	db.machine.incarnation, err = db.log.NextIncarnation(db.machine.lastOwnIncarnation())
	if err != nil {
		return err
	}
	if err := db.repairTruncatedLog(st, logExisted); err != nil {
		return err
	}

	// The generation identifies the last disaster recovery in this replica's history.
	db.generation, err = openGeneration(db.log, *db.machine.appliedGen.Load(), db.isFresh)
	if err != nil {
		return err
	}

	db.openedIndex = db.machine.applied.Load()
	db.applied.advanceTo(db.openedIndex)
	db.proposer = newProposer(db.config.ID, db.machine.incarnation)
	db.proposer.send = db.sendGroup
	return nil
}

// repairTruncatedLog handles a state that is ahead of the log's end. (An empty log ends at the last snapshot.) The log
// is synced first, so this means that its tail was lost in a power failure, or that the directory was copied while the
// node was running.
//
// Applied entries are committed, so the state becomes a snapshot from which the node catches up. If the whole log is
// gone, so is the record of the node's vote, and repairTruncatedLog returns an error.
func (db *DB) repairTruncatedLog(st *stateDB, logExisted bool) error {
	logEnd, _ := db.log.LastIndex()
	if logEnd == 0 {
		var err error
		logEnd, err = snapshotCovers(pebbleutil.Unwrap(st.pdb))
		if err != nil {
			return err
		}
	}
	applied := db.machine.applied.Load()
	if applied <= logEnd {
		return nil
	}

	conf, err := readMeta(pebbleutil.Unwrap(st.pdb), keyConfig)
	if err != nil || conf == nil || !logExisted {
		return errors.Join(err, fmt.Errorf("%w: state at %d is ahead of the log's end %d",
			raftstore.ErrCorrupt, applied, logEnd))
	}
	db.config.Logger.Warn("the end of the ledger's log is missing, after a power failure or because the directory was "+
		"copied while the node was running; continuing from the applied state",
		"log", logEnd, "state", applied)

	term := db.machine.term.Load()
	m := &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: snapshotID(applied, term), Index: applied, Term: term,
		Configuration: conf.Configuration, ConfigurationIndex: conf.ConfigurationIndex,
	}
	if err := markSnapshot(st, m); err != nil {
		return err
	}
	db.snapshots.meta = m
	// The lost entries may have included a vote, so make sure that the node does not vote again in this term.
	if err := db.log.MarkVoted(term, db.self); err != nil {
		return err
	}
	return db.log.ReconcileWithSnapshot(applied, term)
}

// dropState closes a state that has no more readers, and removes it unless CURRENT names it.
func (db *DB) dropState(st *stateDB) {
	if db.fatal.IsBroken() {
		return // the disk has failed, and a blocked write may hold Pebble's locks for ever
	}
	closed := db.tryStep(func() {
		st.latest.drop()
		if err := st.pdb.Close(); err != nil {
			db.config.Logger.Warn("closing ledger state", "err", err)
		}
	})
	if !closed {
		return
	}

	if current, err := db.dir.currentStateName(); err != nil || current == st.name {
		return
	}
	if err := db.config.FS.RemoveAll(db.dir.path(st.name)); err != nil {
		db.config.Logger.Warn("removing old ledger state", "err", err) // the next Open tries again
	}
}

func (db *DB) closeFiles() error {
	if db.fatal.IsBroken() {
		return nil
	}
	if db.log != nil {
		db.log.StopReads()
	}
	db.states.close()
	var err error
	if db.snapshots != nil {
		err = db.snapshots.close()
	}
	return errors.Join(err, db.logDB.Close())
}
