package main

import (
	"encoding/binary"
	"slices"
)

// A debt is stored behind the current term, in the same record: u64 term | u64 term of the debt | u64 index of the debt.
// So one write stores both, and a release that knows no debts cannot read the term, and does not start.
const termAndDebtBytes = 24

// spentVote is the candidate of a vote that the node may have given before it lost its disk.  No server has this address.
const spentVote = "\x00"

// loadDebt has to come before any other use of the store.
func (s *stableStore) loadDebt() error {
	record, err := s.StableStore.Get([]byte(currentTerm))
	if err != nil || len(record) != termAndDebtBytes {
		return err
	}
	s.debt = &position{binary.LittleEndian.Uint64(record[8:]), binary.LittleEndian.Uint64(record[16:])}
	// Without a vote, a crash has come between the two writes of beginDebt.
	votedIn, _, err := s.vote()
	if err != nil || votedIn > 0 {
		return err
	}
	return s.spendVote(binary.LittleEndian.Uint64(record))
}

// beginDebt stores a debt with this term, in which the node then cannot vote.  Raft must get no request meanwhile.
func (s *stableStore) beginDebt(debt position, term uint64) error {
	s.lock.Lock()
	defer s.lock.Unlock()
	s.debt = &debt
	if err := s.writeTerm(term); err != nil {
		return err
	}
	return s.spendVote(term)
}

// changeDebt replaces the stored debt; nil removes it.
func (s *stableStore) changeDebt(debt *position) error {
	s.lock.Lock()
	defer s.lock.Unlock()
	term, err := s.readTerm()
	if err != nil {
		return err
	}
	s.debt = debt
	return s.writeTerm(term)
}

// storedDebt is nil if there is none.
func (s *stableStore) storedDebt() *position {
	s.lock.Lock()
	defer s.lock.Unlock()
	return s.debt
}

func (s *stableStore) spendVote(term uint64) error {
	return s.writeVote(term, []byte(spentVote))
}

// readTerm needs the lock.
func (s *stableStore) readTerm() (uint64, error) {
	if s.debt == nil {
		return s.StableStore.GetUint64([]byte(currentTerm))
	}
	record, err := s.StableStore.Get([]byte(currentTerm))
	if err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint64(record), nil
}

// writeTerm needs the lock.
func (s *stableStore) writeTerm(term uint64) error {
	key := []byte(currentTerm)
	if s.debt == nil {
		return s.watched(key, s.StableStore.SetUint64(key, term))
	}
	return s.watched(key, s.StableStore.Set(key, slices.Concat(u64(term), u64(s.debt.Term), u64(s.debt.Index))))
}
