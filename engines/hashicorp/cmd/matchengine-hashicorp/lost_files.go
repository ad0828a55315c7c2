package main

// A node does not start from a part of its files.  raft-wal takes a missing or shortened last segment for the trace of a
// crash, and Raft starts from whichever snapshot it finds, so the stable store records what has been durable.

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

const (
	// Keys in the stable store, which releases before 0.11.0 neither write nor read.
	durableTail     = "DurableTail"
	durableSnapshot = "DurableSnapshot"

	// rejoin is REJOIN of contracts/storage.py.
	rejoin = "remove this node from the cluster, give it an empty data directory and join it again under a new id"

	indexRowBytes     = 4
	snapshotStateFile = "state.bin"
)

// tailRecord says that the segment to which entries are appended is on the disk, with this size.
type tailRecord struct {
	Name string
	Size int64
}

func readTail(meta types.MetaStore) (tail tailRecord, err error) {
	record, err := meta.GetStable([]byte(durableTail))
	if err != nil || len(record) == 0 {
		return tail, err
	}
	return tail, json.Unmarshal(record, &tail)
}

// recordTail comes before the segment's first entry.
func recordTail(meta types.MetaStore, file *segmentFile) error {
	name := filepath.Base(file.path)
	if known, err := readTail(meta); err != nil || known.Name == name {
		return err
	}
	record, err := json.Marshal(tailRecord{name, file.size})
	if err := errors.Join(err, file.Sync(), syncDirectory(filepath.Dir(file.path))); err != nil {
		return err
	}
	return meta.SetStable([]byte(durableTail), record)
}

func refuseLostSegments(directory string, state types.PersistentState, meta types.MetaStore) error {
	tail, err := readTail(meta)
	if err != nil {
		return err
	}
	for _, each := range state.Segments {
		name := segment.FileName(each)
		switch {
		case !each.SealTime.IsZero():
			// A full segment ends with an index of its entries.
			rows := each.MaxIndex + 1 - each.BaseIndex
			err = requireSize(filepath.Join(directory, name), int64(each.IndexStart+indexRowBytes*rows))
		case name == tail.Name:
			err = requireSize(filepath.Join(directory, name), tail.Size)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func requireSize(path string, size int64) error {
	const consequence = "acknowledged entries may be lost; restore the file from a copy, or " + rejoin
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: the segment is gone: %s", path, consequence)
	}
	if err == nil && info.Size() < size {
		return fmt.Errorf("%s: the segment has %d bytes instead of %d: %s", path, info.Size(), size, consequence)
	}
	return err
}

// refuseLostSnapshot requires that snapshot and log together hold all that an earlier snapshot held.
func refuseLostSnapshot(logs raft.LogStore, stable raft.StableStore, path string) error {
	covered, coveredErr := newestWholeSnapshot(path)
	recorded, recordedErr := stable.GetUint64([]byte(durableSnapshot))
	first, firstErr := logs.FirstIndex()
	last, lastErr := logs.LastIndex()
	if err := errors.Join(coveredErr, recordedErr, firstErr, lastErr); err != nil {
		return err
	}
	const format = "entries %d to %d are neither in the log nor in an intact snapshot; " +
		"restore the missing snapshot from a copy, or " + rejoin
	if first > covered+1 {
		return fmt.Errorf(format, covered+1, first-1)
	}
	if reached := max(covered, last); reached < recorded {
		return fmt.Errorf(format, reached+1, recorded)
	}
	if covered > recorded { // an earlier release has written it, or a crash came before the record
		return stable.SetUint64([]byte(durableSnapshot), covered)
	}
	return nil
}

// newestWholeSnapshot is the index of the newest snapshot whose files are there at full length, or 0.
func newestWholeSnapshot(path string) (uint64, error) {
	entries, err := os.ReadDir(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	var newest uint64
	for _, entry := range entries {
		if !entry.IsDir() || strings.HasSuffix(entry.Name(), unfinishedSuffix) {
			continue
		}
		index, err := indexIfWhole(filepath.Join(path, entry.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		newest = max(newest, index)
	}
	return newest, nil
}

func indexIfWhole(snapshot string) (uint64, error) {
	text, err := os.ReadFile(filepath.Join(snapshot, snapshotMetaFile))
	if err != nil {
		return 0, err
	}
	state, err := os.Stat(filepath.Join(snapshot, snapshotStateFile))
	if err != nil {
		return 0, err
	}
	var meta raft.SnapshotMeta
	if json.Unmarshal(text, &meta) != nil || state.Size() != meta.Size {
		return 0, nil
	}
	return meta.Index, nil
}
