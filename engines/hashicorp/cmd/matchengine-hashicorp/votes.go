package main

import (
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// Keys of Raft's own in the stable store, and the one that takes the place of both of a vote.
const (
	currentTerm   = "CurrentTerm"
	voteTerm      = "LastVoteTerm"
	voteCandidate = "LastVoteCand"
	vote          = "LastVote"
)

// stableStore makes a vote one record, u64 term | candidate, and stops the node at the first error.
//
// Raft writes the term of a vote and its candidate one after the other.  A crash between them would leave the candidate
// of an older vote under the newer term, and the server could vote again in it.  Only Raft's main loop votes.
type stableStore struct {
	raft.StableStore
	stop func(error)
	term uint64

	lock sync.Mutex // of debt and the record of the current term; see stored_debt.go
	debt *position
}

// SetUint64 implements raft.StableStore.  The term of a vote waits for its candidate.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case voteTerm:
		s.term = value
		return nil
	case currentTerm:
		s.lock.Lock()
		defer s.lock.Unlock()
		// Raft enters the term that beginDebt has just stored, while the leader's first request waits.
		if stored, err := s.readTerm(); err == nil && s.debt != nil && stored == value {
			return nil
		}
		return s.writeTerm(value)
	}
	return s.watched(key, s.StableStore.SetUint64(key, value))
}

// Set implements raft.StableStore.
func (s *stableStore) Set(key, value []byte) error {
	if string(key) == voteCandidate {
		return s.writeVote(s.term, value)
	}
	return s.watched(key, s.StableStore.Set(key, value))
}

func (s *stableStore) writeVote(term uint64, candidate []byte) error {
	key := []byte(vote)
	return s.watched(key, s.StableStore.Set(key, append(u64(term), candidate...)))
}

// GetUint64 implements raft.StableStore.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	switch string(key) {
	case voteTerm:
		term, _, err := s.vote()
		return term, err
	case currentTerm:
		s.lock.Lock()
		defer s.lock.Unlock()
		return s.readTerm()
	}
	return s.StableStore.GetUint64(key)
}

// Get implements raft.StableStore.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	if string(key) != voteCandidate {
		return s.StableStore.Get(key)
	}
	_, candidate, err := s.vote()
	return candidate, err
}

// vote is the last one, or nothing before the first.
func (s *stableStore) vote() (uint64, []byte, error) {
	record, err := s.StableStore.Get([]byte(vote))
	if err != nil {
		return 0, nil, err
	}
	if len(record) == 0 {
		return s.voteInParts()
	}
	if len(record) < 8 {
		return 0, nil, fmt.Errorf("stable store: %s has %d bytes", vote, len(record))
	}
	return binary.LittleEndian.Uint64(record), record[8:], nil
}

// voteInParts is the one of a directory in which Raft itself has written: forgotten, it could be given again.
func (s *stableStore) voteInParts() (uint64, []byte, error) {
	term, err := s.StableStore.GetUint64([]byte(voteTerm))
	if err != nil {
		return 0, nil, err
	}
	candidate, err := s.StableStore.Get([]byte(voteCandidate))
	return term, candidate, err
}

func (s *stableStore) watched(key []byte, err error) error {
	if err != nil {
		s.stop(fmt.Errorf("stable store: %s cannot be written: %w", key, err))
	}
	return err
}
