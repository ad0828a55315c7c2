package main

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// segmentList is the filer and the database of raft-wal, and sees to it that every sealed segment has an index.  When
// the log's end is cut, raft-wal seals the last segment without one, and could not read it after the next start.
//
// raft-wal calls the methods below one at a time.
type segmentList struct {
	*segment.Filer
	types.MetaStore
	files *walFiles

	committed types.PersistentState
	// tail is the segment to which entries are appended.
	tail types.SegmentWriter
}

// Create implements types.SegmentFiler.
func (s *segmentList) Create(info types.SegmentInfo) (_ types.SegmentWriter, err error) {
	s.tail, err = s.Filer.Create(info)
	return s.tail, err
}

// RecoverTail implements types.SegmentFiler.
func (s *segmentList) RecoverTail(info types.SegmentInfo) (_ types.SegmentWriter, err error) {
	s.tail, err = s.Filer.RecoverTail(info)
	return s.tail, err
}

// Load implements types.MetaStore.
func (s *segmentList) Load(directory string) (_ types.PersistentState, err error) {
	s.committed, err = s.MetaStore.Load(directory)
	return s.committed, err
}

// CommitState implements types.MetaStore.
func (s *segmentList) CommitState(state types.PersistentState) (err error) {
	for i, each := range state.Segments {
		if lacksIndex := !each.SealTime.IsZero() && each.IndexStart == 0; lacksIndex {
			if state.Segments[i].IndexStart, err = s.indexStart(each); err != nil {
				return err
			}
		}
	}
	s.committed = state
	return s.MetaStore.CommitState(state)
}

// indexStart writes the index only once, although raft-wal never learns of it.
func (s *segmentList) indexStart(info types.SegmentInfo) (uint64, error) {
	for _, each := range s.committed.Segments {
		if each.ID == info.ID && each.IndexStart != 0 {
			return each.IndexStart, nil
		}
	}
	return s.writeIndex(info)
}

// writeIndex puts the offsets of the tail's entries at the end of its file.  There they lie beyond the room for
// entries, so the segment is still a valid tail if a crash comes before the commit.
func (s *segmentList) writeIndex(info types.SegmentInfo) (uint64, error) {
	rows := make([]byte, indexRowBytes*(info.MinIndex-info.BaseIndex))
	for index := info.MinIndex; index <= info.MaxIndex; index++ {
		offset, err := s.tail.(*segment.Writer).OffsetForFrame(index)
		if err != nil {
			return 0, err
		}
		rows = binary.LittleEndian.AppendUint32(rows, offset)
	}
	open, _ := s.files.open.Load(filepath.Join(filepath.Dir(s.files.meta.path), segment.FileName(info)))
	file := open.(*segmentFile)
	start := file.size
	_, err := file.WriteAt(rows, start)
	return uint64(start), errors.Join(err, file.Sync())
}

// rotate seals the tail, or drops it if it is empty, and lists a new one.  raft-wal creates that file when it opens.
func (s *segmentList) rotate() error {
	segments := slices.Clone(s.committed.Segments)
	tail := &segments[len(segments)-1]
	next := *tail
	next.ID = s.committed.NextSegmentID
	next.CreateTime = time.Now()
	if last := s.tail.LastIndex(); last == 0 {
		*tail = next
	} else {
		tail.MaxIndex = last
		tail.SealTime = next.CreateTime
		next.BaseIndex = last + 1
		next.MinIndex = last + 1
		segments = append(segments, next)
	}
	return s.CommitState(types.PersistentState{NextSegmentID: next.ID + 1, Segments: segments})
}
