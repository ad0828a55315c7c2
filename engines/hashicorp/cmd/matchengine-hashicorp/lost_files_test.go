package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// watchedFiles are stores with a watch that the test calls by itself.
type watchedFiles struct {
	*stores
	*lossWatch
	t         *testing.T
	directory string
	last      uint64
}

// withTwoSegments has entries 1 to 5 in a sealed segment, and 6 to 8 in the tail, all from an earlier process.
func withTwoSegments(t *testing.T) *watchedFiles {
	f := &watchedFiles{t: t, directory: t.TempDir()}
	f.open()
	f.append(7)
	f.must(f.logs.DeleteRange(6, 7))
	f.last = 5
	f.append(3)
	f.must(f.stable.SetUint64([]byte(currentTerm), 7))
	f.must(f.closer.Close())
	f.open()
	f.check()
	return f
}

func (f *watchedFiles) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *watchedFiles) open() {
	f.t.Helper()
	kept, err := openWal(f.directory, func(err error) { f.t.Error(err) })
	f.must(err)
	f.stores = kept
	f.lossWatch = &lossWatch{files: kept.files, snapshots: kept.snapshots, mayWrite: func() error { return nil }}
}

func payloadOf(index uint64) []byte {
	return bytes.Repeat([]byte{byte(index)}, 100)
}

func (f *watchedFiles) append(count int) {
	for range count {
		f.last++
		f.must(f.logs.StoreLog(&raft.Log{Index: f.last, Term: 1, Data: payloadOf(f.last)}))
	}
}

func (f *watchedFiles) segment(number int) string {
	paths, _ := filepath.Glob(filepath.Join(f.directory, "wal", "*.wal"))
	return paths[number]
}

func (f *watchedFiles) requireEntries() {
	f.t.Helper()
	for index := uint64(1); index <= f.last; index++ {
		var entry raft.Log
		if err := f.logs.GetLog(index, &entry); err != nil || !bytes.Equal(entry.Data, payloadOf(index)) {
			f.t.Fatalf("entry %d: %v, %v", index, entry, err)
		}
	}
	if term, err := f.stable.GetUint64([]byte(currentTerm)); term != 7 {
		f.t.Fatalf("term %d: %v", term, err)
	}
}

func (f *watchedFiles) requireRefusal(words string) {
	f.t.Helper()
	for range 2 {
		if _, err := openWal(f.directory, func(error) {}); err == nil || !strings.Contains(err.Error(), words) {
			f.t.Fatalf("the start gives %v", err)
		}
	}
}

func TestLostFilesAreWrittenAgainEachTime(t *testing.T) {
	for name, harm := range map[string]func(*watchedFiles) error{
		"old segment deleted":   func(f *watchedFiles) error { return os.Remove(f.segment(0)) },
		"old segment shortened": func(f *watchedFiles) error { return os.Truncate(f.segment(0), 200) },
		"tail deleted":          func(f *watchedFiles) error { return os.Remove(f.segment(1)) },
		"tail with a hole": func(f *watchedFiles) error {
			return errors.Join(os.Truncate(f.segment(1), 200), os.Truncate(f.segment(1), segmentBytes))
		},
		"tail replaced by its copy": func(f *watchedFiles) error {
			path := f.segment(1)
			data, err := os.ReadFile(path)
			return errors.Join(err, os.Remove(path), os.WriteFile(path, data, 0o600))
		},
		"database emptied":  func(f *watchedFiles) error { return os.Truncate(f.stores.files.meta.path, 0) },
		"directory deleted": func(f *watchedFiles) error { return os.RemoveAll(f.directory) },
	} {
		t.Run(name, func(t *testing.T) {
			f := withTwoSegments(t)
			for range 2 {
				f.must(harm(f))
				f.append(1)
				f.requireEntries()
				f.check()
				f.append(1)
				f.check()
			}
			f.must(f.closer.Close())
			f.open()
			defer f.closer.Close()
			f.requireEntries()
		})
	}
}

func TestTheLogsOwnChangesAreNoLoss(t *testing.T) {
	f := withTwoSegments(t)
	defer f.closer.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 20 {
			f.append(4)
			_ = f.logs.DeleteRange(f.last, f.last)
			f.last--
			_ = f.logs.DeleteRange(1, f.last-1)
		}
	}()
	for isDone := false; !isDone; {
		select {
		case <-done:
			isDone = true
		default:
		}
		if losses, _, err := f.search(); len(losses) > 0 || err != nil {
			t.Error(losses, err)
		}
	}
}

func TestARepairLeavesAnotherNodesDirectoryAlone(t *testing.T) {
	f := withTwoSegments(t)
	defer f.closer.Close()
	cluster := &clusterIdentity{nodeID: "a", nodeFile: filepath.Join(f.directory, "node.json")}
	f.mayWrite = func() error { return requireOwnDirectory(cluster) }
	tail := f.segment(1)
	f.must(errors.Join(os.Remove(tail), os.WriteFile(cluster.nodeFile, []byte(`{"node_id":"b"}`), 0o600)))
	f.check()
	if _, err := os.Stat(tail); err == nil || !strings.Contains(f.unrepaired(), "is not this node's") {
		t.Errorf("%v; the fault is %q", err, f.unrepaired())
	}
}

func TestALogWithoutAPartOfItsSegmentsIsRefused(t *testing.T) {
	for number := range 2 {
		f := withTwoSegments(t)
		f.must(f.closer.Close())
		f.must(os.Truncate(f.segment(number), 300))
		f.requireRefusal("the segment has 300 bytes")
		f.must(os.Remove(f.segment(number)))
		f.requireRefusal("the segment is gone")
	}
}

func TestAnEmptyLogWithoutItsSnapshotIsRefused(t *testing.T) {
	f := withTwoSegments(t)
	_, addresses := raft.NewInmemTransport("")
	sink, err := f.stores.snapshots.Create(raft.SnapshotVersionMax, 20, 1, raft.Configuration{}, 1, addresses)
	f.must(err)
	f.must(errors.Join(sink.Close(), f.logs.DeleteRange(1, f.last), f.closer.Close()))
	f.must(os.RemoveAll(snapshotsPath(f.directory)))
	f.requireRefusal("entries 1 to 20 are neither in the log nor in an intact snapshot")
}
