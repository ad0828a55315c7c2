package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// watchedLog notes how long the log's writes take, each of which ends with a sync, and stops the node at the first
// error: Raft would go on, and try the next write on a disk that is full or broken.
type watchedLog struct {
	raft.LogStore
	stop func(error)
}

// GetLog implements raft.LogStore.  What was compacted is gone, also where the store could still find it in a segment:
// whether a peer gets entries or a snapshot does not depend on where segments end.
func (w watchedLog) GetLog(index uint64, entry *raft.Log) error {
	first, err := w.LogStore.FirstIndex()
	if err == nil && index < first {
		return raft.ErrLogNotFound
	}
	if err == nil {
		err = w.LogStore.GetLog(index, entry)
	}
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		go w.stop(fmt.Errorf("log store: entry %d cannot be read: %w", index, err)) // the caller may hold the bridge
	}
	return err
}

// StoreLog implements raft.LogStore.
func (w watchedLog) StoreLog(entry *raft.Log) error {
	return w.StoreLogs([]*raft.Log{entry})
}

// StoreLogs implements raft.LogStore.
func (w watchedLog) StoreLogs(entries []*raft.Log) error {
	defer syncTimes.add(syncTimes.begin())
	err := w.LogStore.StoreLogs(entries)
	if err != nil {
		w.stop(fmt.Errorf("log store: entry %d cannot be written: %w", entries[0].Index, err))
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (w watchedLog) DeleteRange(first, last uint64) error {
	err := w.LogStore.DeleteRange(first, last)
	if err != nil {
		w.stop(fmt.Errorf("log store: entries %d to %d cannot be deleted: %w", first, last, err))
	}
	return err
}

// IsMonotonic implements raft.MonotonicLogStore: Raft drops the log before one that a snapshot leaves behind.
func (w watchedLog) IsMonotonic() bool {
	store, ok := w.LogStore.(raft.MonotonicLogStore)
	return ok && store.IsMonotonic()
}

// stampedLog gives this leader's commands the newest stamp of the other half, which has compared its clock with those of
// the voters.  Raft reads the machine's clock later, when it may have jumped.
type stampedLog struct {
	raft.LogStore
	stamp *atomic.Int64
}

// StoreLogs implements raft.LogStore.  Raft replicates and applies entries only as they were stored.
func (s stampedLog) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		// Only a time that this process has read has a monotonic part, which Round(0) strips.
		if isOwn := entry.AppendedAt != entry.AppendedAt.Round(0); isOwn && entry.Type == raft.LogCommand {
			entry.AppendedAt = time.Unix(0, s.stamp.Load())
		}
	}
	return s.LogStore.StoreLogs(entries)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (s stampedLog) IsMonotonic() bool {
	return watchedLog{LogStore: s.LogStore}.IsMonotonic()
}

var syncTimes durations

// The median covers the same syncs as on the native backend (storage/recent_syncs.py).
const (
	medianWindow  = 5 * time.Second
	medianMinimum = 5
)

type span struct {
	end  time.Time
	took time.Duration
}

// durations are the last ones of something.
type durations struct {
	lock sync.Mutex
	last [128]span
	seen int

	begun, ended atomic.Uint64
}

func (d *durations) begin() time.Time {
	d.begun.Add(1)
	return time.Now()
}

func (d *durations) add(since time.Time) {
	d.ended.Add(1)
	d.record(span{time.Now(), time.Since(since)})
}

func (d *durations) record(s span) {
	d.lock.Lock()
	defer d.lock.Unlock()
	d.last[d.seen%len(d.last)] = s
	d.seen++
}

// inFlight is the number of the one that has begun and not ended, or 0.
func (d *durations) inFlight() uint64 {
	begun := d.begun.Load()
	if d.ended.Load() >= begun {
		return 0
	}
	return begun
}

// medianUs is the median of the last seconds up to the newest duration, or of the last few if those are more.
func (d *durations) medianUs() float64 {
	d.lock.Lock()
	defer d.lock.Unlock()
	var known []time.Duration
	for age := 0; age < min(d.seen, len(d.last)); age++ {
		newest := d.last[(d.seen-1)%len(d.last)]
		each := d.last[(d.seen-1-age)%len(d.last)]
		if age >= medianMinimum && newest.end.Sub(each.end) > medianWindow {
			break
		}
		known = append(known, each.took)
	}
	if len(known) == 0 {
		return 0
	}
	slices.Sort(known)
	return float64(known[(len(known)-1)/2].Nanoseconds()) / 1000
}

// snapshotStore tells a state machine which snapshot it restores, and the bridge which one is the newest.  What cannot
// be written is told to stop.
type snapshotStore struct {
	raft.SnapshotStore
	path   string
	stable raft.StableStore
	newest atomic.Pointer[position]
	stop   func(error)

	deletion deletionGuard
}

func openSnapshots(directory string, stable raft.StableStore, logs io.Writer, stop func(error)) (*snapshotStore, error) {
	files, err := raft.NewFileSnapshotStore(directory, snapshotsKept, logs)
	if err != nil {
		return nil, err
	}
	store := &snapshotStore{SnapshotStore: files, path: snapshotsPath(directory), stable: stable, stop: stop}
	found, err := files.List()
	if err == nil && len(found) > 0 {
		store.newest.Store(&position{found[0].Term, found[0].Index})
	}
	return store, err
}

func (s *snapshotStore) newestIndex() uint64 {
	return s.newestPosition().Index
}

// newestPosition is the last entry of the newest snapshot; zero without one.
func (s *snapshotStore) newestPosition() position {
	if newest := s.newest.Load(); newest != nil {
		return *newest
	}
	return position{}
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.deletion.check(s.path); err != nil {
		return nil, err
	}
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		s.stop(fmt.Errorf("snapshot store: no snapshot can be begun: %w", err))
		return nil, err
	}
	return &notedSink{sink, s, index, term}, nil
}

// Open implements raft.SnapshotStore.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, &describedSnapshot{source, meta}, nil
}

type notedSink struct {
	raft.SnapshotSink
	store *snapshotStore
	index uint64
	term  uint64
}

// Write implements raft.SnapshotSink.
func (n *notedSink) Write(data []byte) (int, error) {
	written, err := n.SnapshotSink.Write(data)
	if err != nil {
		n.store.stop(fmt.Errorf("snapshot store: snapshot %d cannot be written: %w", n.index, err))
	}
	return written, err
}

// Close implements raft.SnapshotSink.
func (n *notedSink) Close() error {
	err := n.SnapshotSink.Close()
	if err == nil {
		// Before Raft drops the entries that the snapshot covers; see lost_files.go.
		err = n.store.stable.SetUint64([]byte(durableSnapshot), n.index)
	}
	if err != nil {
		n.store.stop(fmt.Errorf("snapshot store: snapshot %d cannot be finished: %w", n.index, err))
		return err
	}
	n.store.newest.Store(&position{n.term, n.index})
	return nil
}

// Cancel implements raft.SnapshotSink.  The library first flushes the snapshot, and keeps its files if that fails.
func (n *notedSink) Cancel() error {
	err := n.SnapshotSink.Cancel()
	return errors.Join(err, os.RemoveAll(filepath.Join(n.store.path, n.ID()+unfinishedSuffix)))
}

type describedSnapshot struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// metaOf says which snapshot this is: Raft hands the bytes alone to a state machine, behind a counter of its own.
func metaOf(source io.ReadCloser) (*raft.SnapshotMeta, error) {
	for {
		switch found := source.(type) {
		case *describedSnapshot:
			return found.meta, nil
		case raft.ReadCloserWrapper:
			source = found.WrappedReadCloser()
		default:
			return nil, errors.New("restore: Raft does not say which snapshot it restores")
		}
	}
}
