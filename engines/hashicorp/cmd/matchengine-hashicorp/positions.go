package main

import (
	"errors"
	"math"

	"github.com/hashicorp/raft"
)

// position names an entry of a log.
type position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

var (
	noDebt = position{}
	// unknownDebt is reached by no log, and is never stored.
	unknownDebt = position{math.MaxUint64, math.MaxUint64}
)

// reaches says whether a log that ends here is at least as up to date as one that ends at other (section 5.4.1).
func (p position) reaches(other position) bool {
	if p.Term != other.Term {
		return p.Term > other.Term
	}
	return p.Index >= other.Index
}

// termAt is the term of an entry in the log; 0 if the log lacks it.  The log itself stops the node if it cannot be read.
func (s *stores) termAt(index uint64) uint64 {
	var entry raft.Log
	if index == 0 || s.logs.GetLog(index, &entry) != nil {
		return 0
	}
	return entry.Term
}

// end is the last entry on the disk, in the log or in a snapshot.
func (s *stores) end() (position, error) {
	last, err := s.logs.LastIndex()
	if snapshot := s.snapshots.newestPosition(); snapshot.Index >= last {
		return snapshot, err
	}
	return position{s.termAt(last), last}, err
}

// hasTakenPart says whether the files show more than the founding of a cluster.
func (s *stores) hasTakenPart() (bool, error) {
	term, termErr := s.stable.GetUint64([]byte(currentTerm))
	votedIn, voteErr := s.stable.GetUint64([]byte(voteTerm))
	last, lastErr := s.logs.LastIndex()
	hasHistory := last > 1 || s.snapshots.newestIndex() > 0
	return term > 1 || votedIn > 0 || hasHistory, errors.Join(termErr, voteErr, lastErr)
}
