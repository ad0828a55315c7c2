package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

func beginSnapshot(t *testing.T, directory string, index uint64) *notedSink {
	t.Helper()
	store, err := openSnapshots(directory, raft.NewInmemStore(), io.Discard, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	_, addresses := raft.NewInmemTransport("")
	sink, err := store.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, addresses)
	if err != nil {
		t.Fatal(err)
	}
	return sink.(*notedSink)
}

func expectSnapshotFiles(t *testing.T, directory string, expected ...string) {
	t.Helper()
	entries, err := os.ReadDir(snapshotsPath(directory))
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	if err != nil || !slices.Equal(names, expected) {
		t.Errorf("found %v instead of %v: %v", names, expected, err)
	}
}

func TestAStartRemovesOnlyTheLeftoversOfSnapshots(t *testing.T) {
	directory := t.TempDir()
	halfDeleted := beginSnapshot(t, directory, 1)
	whole := beginSnapshot(t, directory, 2)
	damaged := beginSnapshot(t, directory, 3)
	beginSnapshot(t, directory, 4)
	for _, sink := range []*notedSink{halfDeleted, damaged} {
		meta := filepath.Join(snapshotsPath(directory), sink.ID(), snapshotMetaFile)
		if err := errors.Join(sink.Close(), os.Remove(meta)); err != nil {
			t.Fatal(err)
		}
	}
	foreign := filepath.Join(snapshotsPath(directory), "lost+found")
	if err := errors.Join(whole.Close(), os.Mkdir(foreign, 0o700)); err != nil {
		t.Fatal(err)
	}

	kept, err := openWal(directory, func(err error) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	defer kept.closer.Close()
	expectSnapshotFiles(t, directory, whole.ID(), damaged.ID(), "lost+found")
}

// unflushableSink fails as the library's sink does on a full disk.
type unflushableSink struct{ raft.SnapshotSink }

func (unflushableSink) Cancel() error { return errors.New("no space left on device") }

func TestACancelledSnapshotIsRemovedFromAFullDisk(t *testing.T) {
	directory := t.TempDir()
	sink := beginSnapshot(t, directory, 1)
	sink.SnapshotSink = unflushableSink{sink.SnapshotSink}
	if sink.Cancel() == nil {
		t.Error("the error of the disk is lost")
	}
	expectSnapshotFiles(t, directory)
}
