package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
)

const wasChanged = " was shortened or overwritten"

// repairable is a file whose content is in memory as well.
type repairable interface {
	// loss says what has happened to the file; "" if it is as it was written.
	loss() (string, error)
	// repair writes it again.  It may be repeated after an error.
	repair() error
}

// findLoss compares what is at a path with the file that the node holds open; see storage/losses.py.
func findLoss(path string, held *os.File, isIntact func(file *os.File, size int64) bool) (string, error) {
	found, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return path + " is gone", nil
	}
	own, ownErr := held.Stat()
	switch err := errors.Join(err, ownErr); {
	case err != nil:
		return "", err
	case !os.SameFile(found, own):
		return path + " was replaced", nil
	case !isIntact(held, own.Size()):
		return path + wasChanged, nil
	default:
		return "", nil
	}
}

// writeAgain replaces a file atomically and durably, and returns it open.
func writeAgain(path string, data []byte) (*os.File, error) {
	directory := filepath.Dir(path)
	if err := remakeDirectory(directory); err != nil {
		return nil, err
	}
	// One name for all files, so that crashes leave at most one.
	temporary := filepath.Join(directory, "repair"+unfinishedSuffix)
	file, err := os.OpenFile(temporary, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err = file.Write(data); err == nil {
		err = file.Sync()
	}
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err == nil {
		err = syncDirectory(directory)
	}
	if err != nil {
		_ = file.Close()
		_ = os.Remove(temporary) // the node runs on, and needs the space
		return nil, err
	}
	return file, nil
}

// deletionGuard keeps the writes of a stopping node from bringing back a directory that was deleted.
type deletionGuard struct {
	isAccepted atomic.Bool
}

func (g *deletionGuard) accept() {
	g.isAccepted.Store(true)
}

// check fails if the directory is gone, and has to stay so.
func (g *deletionGuard) check(directory string) error {
	if !g.isAccepted.Load() {
		return nil
	}
	_, err := os.Stat(directory)
	return err
}

// remakeDirectory creates a directory and its parents durably if somebody has deleted them.
func remakeDirectory(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
		return err
	}
	if err := remakeDirectory(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDirectory(filepath.Dir(path))
}

func syncDirectory(path string) error {
	directory, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(directory.Sync(), directory.Close())
}
