package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
)

// metaFile is raft-wal's database with the term, the vote and the list of segments, and a copy of its few bytes in
// memory, from which a lost file is written again.
type metaFile struct {
	path string

	lock  sync.Mutex
	store metadb.BoltMetaDB
	file  *os.File // the one that store has open
	image []byte
}

// Load implements types.MetaStore, and refuses a log that has lost a segment.
func (m *metaFile) Load(directory string) (state types.PersistentState, err error) {
	// The database is mapped into memory, so reading a shortened one is a fault.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			err = fmt.Errorf("%s: the file is damaged; without it the node could vote twice: %s", m.path, rejoin)
		}
	}()
	if state, err = m.store.Load(directory); err != nil {
		return state, fmt.Errorf("%w; restore the file from a copy, or %s", err, rejoin)
	}
	if m.file, err = os.Open(m.path); err != nil {
		return state, err
	}
	if err := m.remember(); err != nil {
		return state, err
	}
	return state, refuseLostSegments(directory, state, m)
}

// CommitState implements types.MetaStore.
func (m *metaFile) CommitState(state types.PersistentState) error {
	return m.use(func() error {
		return errors.Join(m.store.CommitState(state), m.remember())
	})
}

// SetStable implements types.MetaStore.
func (m *metaFile) SetStable(key, value []byte) error {
	return m.use(func() error {
		return errors.Join(m.store.SetStable(key, value), m.remember())
	})
}

// GetStable implements types.MetaStore.
func (m *metaFile) GetStable(key []byte) (value []byte, err error) {
	err = m.use(func() error {
		value, err = m.store.GetStable(key)
		return err
	})
	return value, err
}

// Close implements io.Closer.
func (m *metaFile) Close() error {
	m.lock.Lock()
	defer m.lock.Unlock()
	if m.file != nil {
		_ = m.file.Close() // it was only read
		m.file = nil
	}
	return m.store.Close()
}

// use does not wait for the watch to repair a changed file: the store would crash, or forget a vote.
func (m *metaFile) use(operation func() error) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	if m.file != nil && !m.hasImage(m.file, 0) {
		log.Printf(lossFormat, m.path+wasChanged)
		if err := m.rewrite(); err != nil {
			return err
		}
	}
	return operation()
}

func (m *metaFile) remember() (err error) {
	m.image, err = readWhole(m.file)
	return err
}

func (m *metaFile) hasImage(file *os.File, _ int64) bool {
	found, err := readWhole(file)
	return err == nil && bytes.Equal(found, m.image)
}

// loss implements repairable.
func (m *metaFile) loss() (string, error) {
	m.lock.Lock()
	defer m.lock.Unlock()
	return findLoss(m.path, m.file, m.hasImage)
}

// repair implements repairable.
func (m *metaFile) repair() error {
	m.lock.Lock()
	defer m.lock.Unlock()
	return m.rewrite()
}

func (m *metaFile) rewrite() error {
	file, err := writeAgain(m.path, m.image)
	if err != nil {
		return err
	}
	// The old store stays until there is a new one, so that the node can go on if this fails.
	var store metadb.BoltMetaDB
	if _, err := store.Load(filepath.Dir(m.path)); err != nil {
		return errors.Join(err, store.Close(), file.Close())
	}
	err = errors.Join(m.store.Close(), m.file.Close())
	m.store, m.file = store, file
	return err
}

func readWhole(file *os.File) ([]byte, error) {
	return io.ReadAll(io.NewSectionReader(file, 0, math.MaxInt64))
}
