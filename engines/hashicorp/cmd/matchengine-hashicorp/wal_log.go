package main

import (
	"errors"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
)

// walLog is raft-wal's log, safe against a deletion or a crash at the end of a segment.  raft-wal does not undo a write
// that fails, so nothing may be written after an error: see watchedLog.
type walLog struct {
	*wal.WAL
	segments *segmentList
	writing  sync.Mutex
}

// openSegments opens the log whose segments are in a directory.
func openSegments(directory string) (*walLog, error) {
	files := &walFiles{disk: walfs.New(), meta: &metaFile{path: filepath.Join(directory, metadb.FileName)}}
	segments := &segmentList{Filer: segment.NewFiler(directory, files), MetaStore: files.meta, files: files}
	opened, err := wal.Open(directory,
		wal.WithSegmentSize(segmentBytes), wal.WithSegmentFiler(segments), wal.WithMetaStore(segments))
	if err != nil {
		return nil, errors.Join(err, segments.Close())
	}
	log := &walLog{WAL: opened, segments: segments}
	if isFull, _, err := segments.tail.Sealed(); !isFull {
		return log, err
	}
	// The last process ended before it began the next segment, and raft-wal would refuse every further entry.
	if err := errors.Join(segments.rotate(), log.Close()); err != nil {
		return nil, err
	}
	return openSegments(directory)
}

// StoreLog implements raft.LogStore.
func (w *walLog) StoreLog(entry *raft.Log) error {
	return w.StoreLogs([]*raft.Log{entry})
}

// StoreLogs implements raft.LogStore.
func (w *walLog) StoreLogs(entries []*raft.Log) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	return w.WAL.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore.
func (w *walLog) DeleteRange(first, last uint64) error {
	w.writing.Lock()
	defer w.writing.Unlock()
	if newest, err := w.LastIndex(); err != nil || newest == 0 {
		return err
	}
	// raft-wal replaces a full segment in the background, and would seal the wrong one if a deletion came first.  Only
	// an append waits for that rotation, so this is one that must be refused, because no entry has the index 0.
	_ = w.WAL.StoreLog(&raft.Log{Index: 0})
	return w.WAL.DeleteRange(first, last)
}

// Close implements io.Closer.  raft-wal leaves its database open.
func (w *walLog) Close() error {
	return errors.Join(w.WAL.Close(), w.segments.Close())
}
