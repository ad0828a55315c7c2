package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
)

const (
	// probeBytes before the end of the written part are compared with the file.  They include a batch's checksum.
	probeBytes = 32
	loadBytes  = 64 << 10
)

// segmentFile is an open segment with a copy of its bytes in memory, from which a lost file is written again.  Raft
// itself keeps only the newest entries in memory.
type segmentFile struct {
	path    string
	onClose func()

	lock sync.RWMutex
	file *os.File // nil once closed
	size int64
	// image is nil until load.  It lies outside the heap: the collector would let the heap grow by as much again.
	image []byte
	// written is the end of the bytes that are not blank, and checked its value when the file was last found intact.
	written, checked int64
}

func openSegmentFile(path string, onClose func()) (*segmentFile, error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &segmentFile{path: path, onClose: onClose, file: file, size: info.Size()}, nil
}

// ReadAt implements io.ReaderAt.  It prefers the copy, because a shortened file would stop the node before its repair.
func (s *segmentFile) ReadAt(data []byte, offset int64) (int, error) {
	s.lock.RLock()
	defer s.lock.RUnlock()
	if s.image == nil {
		return s.file.ReadAt(data, offset)
	}
	count := copy(data, s.image[min(offset, s.size):s.size])
	if count < len(data) {
		return count, io.EOF
	}
	return count, nil
}

// WriteAt implements io.WriterAt.
func (s *segmentFile) WriteAt(data []byte, offset int64) (int, error) {
	s.lock.Lock()
	defer s.lock.Unlock()
	count, err := s.file.WriteAt(data, offset)
	if err != nil {
		return count, err
	}
	end := offset + int64(count)
	s.size = max(s.size, end)
	if s.image == nil {
		return count, nil
	}
	if err := s.reserve(); err != nil {
		return count, err
	}
	copy(s.image[offset:], data)
	s.written = max(s.written, end)
	return count, nil
}

// Sync implements types.WritableFile.
func (s *segmentFile) Sync() error {
	s.lock.RLock()
	defer s.lock.RUnlock()
	return s.file.Sync()
}

// Close implements io.Closer.
func (s *segmentFile) Close() error {
	s.onClose()
	s.lock.Lock()
	defer s.lock.Unlock()
	err := errors.Join(s.file.Close(), s.release())
	s.file = nil
	return err
}

// reserve makes the copy as long as the file.  Pages that are never written take no memory.
func (s *segmentFile) reserve() error {
	if s.image != nil && s.size <= int64(len(s.image)) {
		return nil
	}
	// Twice the size, because the last batch of a segment ends beyond the room that was allocated.
	length := int(2*s.size) + loadBytes
	image, err := syscall.Mmap(-1, 0, length, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		return fmt.Errorf("no memory for a copy of %s: %w", s.path, err)
	}
	copy(image, s.image[:s.written])
	err = s.release()
	s.image = image
	return err
}

func (s *segmentFile) release() error {
	image := s.image
	if image == nil {
		return nil
	}
	s.image = nil
	return syscall.Munmap(image)
}

// load makes the copy of a file that an earlier process has written, unless that is done.  It needs the lock.
func (s *segmentFile) load() error {
	if s.image != nil {
		return nil
	}
	if err := s.reserve(); err != nil {
		return err
	}
	buffer, blank := make([]byte, loadBytes), make([]byte, loadBytes)
	for offset := int64(0); offset < s.size; offset += loadBytes {
		part := buffer[:min(loadBytes, s.size-offset)]
		if _, err := s.file.ReadAt(part, offset); err != nil {
			s.written = 0
			return errors.Join(fmt.Errorf("%s cannot be read: %w", s.path, err), s.release())
		}
		if !bytes.HasPrefix(blank, part) {
			copy(s.image[offset:], part)
			s.written = offset + int64(len(bytes.TrimRight(part, "\x00")))
		}
	}
	return nil
}

// loss implements repairable.  It holds no lock during its system calls unless they show a loss.
func (s *segmentFile) loss() (string, error) {
	if s.seemsIntact() {
		return "", nil
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	if s.file == nil {
		return "", nil
	}
	if err := s.load(); err != nil {
		return "", err
	}
	return findLoss(s.path, s.file, s.expectation().isMet)
}

func (s *segmentFile) seemsIntact() bool {
	s.lock.RLock()
	if s.image == nil {
		s.lock.RUnlock()
		return false
	}
	file, written, expected := s.file, s.written, s.expectation()
	s.lock.RUnlock()
	if loss, err := findLoss(s.path, file, expected.isMet); loss != "" || err != nil {
		return false
	}
	s.checked = written // only the watch uses it
	return true
}

// expectation is the least size of a file, and some of its bytes by their offset.
type expectation struct {
	size   int64
	probes map[int64][]byte
}

func (s *segmentFile) expectation() expectation {
	probes := map[int64][]byte{}
	// An append makes a shortened file long again, with a hole, so the bytes of the last check must be there too.
	for _, end := range []int64{s.checked, s.written} {
		start := max(0, end-probeBytes)
		probes[start] = bytes.Clone(s.image[start:end])
	}
	return expectation{s.size, probes}
}

func (e expectation) isMet(file *os.File, size int64) bool {
	for offset, expected := range e.probes {
		found := make([]byte, len(expected))
		if _, err := file.ReadAt(found, offset); err != nil || !bytes.Equal(found, expected) {
			return false
		}
	}
	return size >= e.size
}

// repair implements repairable.
func (s *segmentFile) repair() error {
	s.lock.Lock()
	defer s.lock.Unlock()
	if s.file == nil {
		return nil
	}
	// With its zeros, so that the file has its room on the disk again.
	file, err := writeAgain(s.path, s.image[:s.size])
	if err != nil {
		return err
	}
	lost := s.file
	s.file = file
	return lost.Close()
}
