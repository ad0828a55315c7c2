package main

import (
	"regexp"
	"slices"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

var segmentName = regexp.MustCompile(`^[0-9]{20}-[0-9a-f]{16}\.wal$`)

// openSegments opens the log whose segments are in a directory.
func openSegments(directory string) (*wal.WAL, error) {
	filer := segment.NewFiler(directory, ownSegments{fs.New()})
	return wal.Open(directory, wal.WithSegmentSize(segmentBytes), wal.WithSegmentFiler(filer))
}

// ownSegments lists only the names that raft-wal writes.  raft-wal itself takes any other name that ends in .wal for
// damage, such as the "._NAME" that macOS puts beside a file.
type ownSegments struct {
	types.VFS
}

// ListDir implements types.VFS.
func (o ownSegments) ListDir(directory string) ([]string, error) {
	names, err := o.VFS.ListDir(directory)
	return slices.DeleteFunc(names, func(name string) bool { return !segmentName.MatchString(name) }), err
}
