package main

import (
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

var segmentName = regexp.MustCompile(`^[0-9]{20}-[0-9a-f]{16}\.wal$`)

// walFiles is the file system of raft-wal, and knows the files that make up the log: raft-wal holds them all open.
type walFiles struct {
	disk types.VFS
	meta *metaFile
	open sync.Map // of *segmentFile, by path

	deletion deletionGuard
}

// all begins with the database, so that a start after a crash in a repair knows which segments it needs.
func (w *walFiles) all() []repairable {
	var segments []*segmentFile
	w.open.Range(func(_, file any) bool {
		segments = append(segments, file.(*segmentFile))
		return true
	})
	slices.SortFunc(segments, func(a, b *segmentFile) int { return strings.Compare(a.path, b.path) })
	files := []repairable{w.meta}
	for _, file := range segments {
		files = append(files, file)
	}
	return files
}

// ListDir implements types.VFS.  It lists only the names that raft-wal writes.  raft-wal itself takes any other name that
// ends in .wal for damage, such as the "._NAME" that macOS puts beside a file.
func (w *walFiles) ListDir(directory string) ([]string, error) {
	names, err := w.disk.ListDir(directory)
	return slices.DeleteFunc(names, func(name string) bool { return !segmentName.MatchString(name) }), err
}

// Create implements types.VFS.
func (w *walFiles) Create(directory, name string, size uint64) (types.WritableFile, error) {
	if err := w.deletion.check(directory); err != nil {
		return nil, err
	}
	if err := remakeDirectory(directory); err != nil {
		return nil, err
	}
	created, err := w.disk.Create(directory, name, size)
	if err != nil {
		return nil, err
	}
	if err := created.Close(); err != nil {
		return nil, err
	}
	// A new file is blank, so its copy is complete without reading it.
	return w.openSegment(directory, name, func(file *segmentFile) error {
		return errors.Join(file.reserve(), recordTail(w.meta, file))
	})
}

// OpenWriter implements types.VFS.
func (w *walFiles) OpenWriter(directory, name string) (types.WritableFile, error) {
	return w.openSegment(directory, name, func(file *segmentFile) error { return recordTail(w.meta, file) })
}

// OpenReader implements types.VFS.
func (w *walFiles) OpenReader(directory, name string) (types.ReadableFile, error) {
	return w.openSegment(directory, name, func(*segmentFile) error { return nil })
}

// Delete implements types.VFS.  A lost file that is not needed any more is no error.
func (w *walFiles) Delete(directory, name string) error {
	if err := w.disk.Delete(directory, name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (w *walFiles) openSegment(directory, name string, prepare func(*segmentFile) error) (types.WritableFile, error) {
	path := filepath.Join(directory, name)
	file, err := openSegmentFile(path, func() { w.open.Delete(path) })
	if err != nil {
		return nil, err
	}
	if err := prepare(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	w.open.Store(path, file)
	return file, nil
}
