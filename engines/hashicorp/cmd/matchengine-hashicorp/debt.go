package main

import (
	"sync"
	"sync/atomic"
)

// debt is the last entry that a node may have acknowledged before it lost its disk.  The other half asks the voters for it;
// raft/debt.py and raft/recall.py have the rules and their reasons.
//
// Rules of this file: a debt takes effect only after it is on the disk.  It only ever falls, and ends for good when the log
// on the disk reaches it.
type debt struct {
	kept      *stores
	candidacy *candidacy
	onChange  func(position)

	lock sync.Mutex // of changes
	// owed is read without the lock, which is held while the disk writes.
	owed atomic.Pointer[position]
	// known is closed when the debt is no longer unknown.
	known chan struct{}
}

// openDebt reads the debt before Raft starts.
func openDebt(kept *stores, c *candidacy, onChange func(position)) (*debt, error) {
	d := &debt{kept: kept, candidacy: c, onChange: onChange, known: make(chan struct{})}
	hasTakenPart, err := kept.hasTakenPart()
	if err != nil {
		return nil, err
	}
	if !hasTakenPart {
		d.set(unknownDebt)
		return d, nil
	}
	close(d.known)
	if stored := kept.stable.storedDebt(); stored != nil {
		d.set(*stored)
	} else {
		d.set(noDebt)
	}
	return d, nil
}

func (d *debt) current() position {
	return *d.owed.Load()
}

func (d *debt) isOpen() bool {
	return d.current() != noDebt
}

func (d *debt) set(owed position) {
	d.owed.Store(&owed)
	d.onChange(owed)
}

// owe takes what the other voters have answered.  Only the first call counts for the term.
func (d *debt) owe(owed position, term uint64) error {
	d.lock.Lock()
	defer d.lock.Unlock()
	if owed.reaches(d.current()) {
		return nil
	}
	if d.current() == unknownDebt {
		return d.begin(owed, term)
	}
	if err := d.kept.stable.changeDebt(&owed); err != nil {
		return err
	}
	return d.adopt(owed)
}

func (d *debt) begin(owed position, term uint64) error {
	// A vote in term 0 would pass for none.
	term = max(term, d.candidacy.raft.CurrentTerm(), 1)
	if err := d.kept.stable.beginDebt(owed, term); err != nil {
		return err
	}
	d.candidacy.enter(term)
	if err := d.adopt(owed); err != nil {
		return err
	}
	close(d.known)
	return nil
}

// settle ends the debt if the log reaches it.
func (d *debt) settle() error {
	d.lock.Lock()
	defer d.lock.Unlock()
	if d.kept.stable.storedDebt() == nil {
		return nil
	}
	return d.adopt(d.current())
}

// adopt goes on with a debt that is stored, or ends it if the log reaches it.
func (d *debt) adopt(owed position) error {
	end, err := d.kept.end()
	if err != nil {
		return err
	}
	if end.reaches(owed) {
		if err := d.kept.stable.changeDebt(nil); err != nil {
			return err
		}
		owed = noDebt
		d.candidacy.allowInTime()
	}
	if owed != d.current() {
		d.set(owed)
	}
	return nil
}
