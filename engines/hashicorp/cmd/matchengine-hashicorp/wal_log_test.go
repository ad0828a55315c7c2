package main

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"
)

// modelledLog is a log on the disk, and the entries that it must have.
type modelledLog struct {
	*walLog
	t         *testing.T
	directory string
	entries   []*raft.Log
	next      uint64
	term      uint64
}

func newModelledLog(t *testing.T) *modelledLog {
	m := &modelledLog{t: t, directory: t.TempDir(), next: 1}
	m.open()
	t.Cleanup(func() { m.must(m.Close()) })
	return m
}

func (m *modelledLog) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *modelledLog) open() {
	m.t.Helper()
	log, err := openSegments(m.directory)
	m.must(err)
	m.walLog = log
}

func (m *modelledLog) restart() {
	m.t.Helper()
	m.must(m.Close())
	m.open()
}

func (m *modelledLog) append(sizes ...int) {
	m.t.Helper()
	m.term++
	known := len(m.entries)
	for _, size := range sizes {
		m.entries = append(m.entries, &raft.Log{Index: m.next, Term: m.term, Data: bytes.Repeat([]byte{byte(m.term)}, size)})
		m.next++
	}
	m.must(m.StoreLogs(m.entries[known:]))
}

func (m *modelledLog) dropFirst(count int) {
	m.t.Helper()
	m.must(m.DeleteRange(m.entries[0].Index, m.entries[count-1].Index))
	m.entries = m.entries[count:]
}

func (m *modelledLog) dropLast(count int) {
	m.t.Helper()
	m.must(m.DeleteRange(m.next-uint64(count), m.next-1))
	m.forgetLast(count)
}

func (m *modelledLog) forgetLast(count int) {
	m.entries = m.entries[:len(m.entries)-count]
	m.next -= uint64(count)
}

// crashBeforeCommit gives the database of segments the content that it had before the change.
func (m *modelledLog) crashBeforeCommit(change func()) {
	m.t.Helper()
	path := filepath.Join(m.directory, metadb.FileName)
	before, err := os.ReadFile(path)
	m.must(err)
	change()
	m.must(m.Close())
	m.must(os.WriteFile(path, before, 0o600))
}

func (m *modelledLog) check() {
	m.t.Helper()
	var bounds [2]uint64
	if len(m.entries) > 0 {
		bounds = [2]uint64{m.entries[0].Index, m.next - 1}
	}
	first, firstErr := m.FirstIndex()
	last, lastErr := m.LastIndex()
	m.must(errors.Join(firstErr, lastErr))
	if [2]uint64{first, last} != bounds {
		m.t.Fatalf("the log has entries %d to %d instead of %v", first, last, bounds)
	}
	for _, entry := range m.entries {
		var found raft.Log
		if err := m.GetLog(entry.Index, &found); err != nil || found.Term != entry.Term || !bytes.Equal(found.Data, entry.Data) {
			m.t.Fatalf("entry %d has term %d instead of %d, or other data: %v", entry.Index, found.Term, entry.Term, err)
		}
	}
}

func TestTheLogHasWhatWasStoredAndNotDeleted(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	m := newModelledLog(t)
	for range 150 {
		m.append(random.IntN(100), random.IntN(100), random.IntN(100))
		if random.IntN(12) == 0 {
			m.append(segmentBytes)
		}
		switch random.IntN(5) {
		case 0:
			m.dropFirst(1 + random.IntN(len(m.entries)))
		case 1, 2:
			m.dropLast(1 + random.IntN(min(5, len(m.entries))))
		}
		if random.IntN(4) == 0 {
			m.restart()
		}
		m.check()
	}
}

func TestADeletionMayFollowTheEntryThatFillsASegment(t *testing.T) {
	m := newModelledLog(t)
	for _, drop := range []func(){func() { m.dropLast(1) }, func() { m.dropFirst(len(m.entries)) }} {
		for range 3 {
			m.append(10, segmentBytes)
			drop()
			m.append(10)
			m.restart()
			m.check()
		}
	}
}

func TestACrashDuringACutLeavesTheLogAsItWas(t *testing.T) {
	m := newModelledLog(t)
	m.append(10, 20, 30)
	m.crashBeforeCommit(func() { m.must(m.DeleteRange(2, 3)) })
	m.open()
	m.check()
	m.append(40)
	m.dropLast(2)
	m.restart()
	m.check()
}

func TestALogGoesOnAfterACrashAtTheEndOfASegment(t *testing.T) {
	for name, crash := range map[string]struct {
		earlier []int
		isTorn  bool
	}{
		"the last batch is whole": {[]int{10}, false},
		"the last batch is torn":  {[]int{10}, true},
		"the only batch is torn":  {nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newModelledLog(t)
			m.append(crash.earlier...)
			m.crashBeforeCommit(func() { m.append(segmentBytes) })
			if crash.isTorn {
				segments, _ := filepath.Glob(filepath.Join(m.directory, "*.wal"))
				file, err := os.OpenFile(segments[0], os.O_WRONLY, 0)
				m.must(err)
				_, err = file.WriteAt(make([]byte, 4096), 4096)
				m.must(errors.Join(err, file.Close()))
				m.forgetLast(1)
			}
			m.open()
			m.check()
			m.append(20)
			m.restart()
			m.check()
		})
	}
}
