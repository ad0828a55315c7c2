package main

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// entriesTarget is where a frame of entries ends, so that the other half acknowledges large batches in parts.
	entriesTarget = 1 << 20
	// proposalsQueued is what the other half may have in flight, barriers among them; it counts them itself.
	proposalsQueued = 64<<10 + 8<<10

	// lastWords bounds the time in which a half that stops may say why to one that does not listen.
	lastWords = time.Second

	exitOrphaned = 3
	exitBroken   = 4
)

var errBridgeClosed = errors.New("the bridge is closed")

// bridge is the state machine that lives in the other process: it hands over committed entries in order, each index
// once, and takes what that process wants of Raft.
//
// Rules of this file: entries leave under the lock, and through is the last index that left, so the stream of frames
// has every index from the restored snapshot on, exactly once.  Nothing of the state is kept here.
type bridge struct {
	node    string
	sockets string // the directory
	conn    net.Conn
	reader  *bufio.Reader

	raft      *raft.Raft
	logs      raft.LogStore
	snapshots *snapshotStore
	gate      *gate
	losses    *lossWatch

	lock      sync.Mutex // of writer, batch, through and restoring
	writer    *bufio.Writer
	batch     entryBatch
	through   uint64
	restoring bool // no entry leaves: the state on its way is newer than all that could
	flushing  chan struct{}

	progress sync.Mutex // of what is below
	moved    *sync.Cond
	applied  uint64
	captured uint64
	vetted   uint64
	answered uint64 // the last ping
	closed   bool

	running atomic.Bool  // raft is there
	stamp   atomic.Int64 // of the newest proposal

	captures  uint64
	vettings  uint64
	proposals chan proposal
	futures   chan pending
	requests  chan request
}

// proposal is a command or a barrier: both keep the order in which they were asked for.
type proposal struct {
	id      uint64
	data    []byte
	ext     []byte
	barrier bool
}

type pending struct {
	id     uint64
	future raft.ApplyFuture
}

// dialBridge connects to the process that started this one.
func dialBridge(directory, node string) (*bridge, error) {
	conn, err := dialSocket(directory, "bridge")
	if err != nil {
		return nil, fmt.Errorf("--bridge: %w", err)
	}
	b := &bridge{
		node:      node,
		sockets:   directory,
		conn:      conn,
		reader:    bufio.NewReaderSize(conn, 256<<10),
		writer:    bufio.NewWriterSize(conn, 256<<10),
		flushing:  make(chan struct{}, 1),
		proposals: make(chan proposal, proposalsQueued),
		futures:   make(chan pending, proposalsQueued),
		requests:  make(chan request, 1024),
	}
	b.moved = sync.NewCond(&b.progress)
	if err := greet(conn, b.reader, hello{Node: node, Purpose: "control"}); err != nil {
		return nil, err
	}
	go b.flush()
	return b, nil
}

// dialSocket connects to a socket whatever its directory's length: a socket's own path has at most 107 bytes.  It opens
// the directory each time, because the other half creates a new one after a loss.
func dialSocket(directory, name string) (net.Conn, error) {
	opened, err := os.Open(directory)
	if err != nil {
		return nil, err
	}
	defer opened.Close()
	return net.Dial("unix", fmt.Sprintf("/proc/self/fd/%d/%s", opened.Fd(), name))
}

// serve says that Raft runs, and does from now on what the other half asks for.
func (b *bridge) serve(n *node) {
	b.raft = n.raft
	b.gate = n.gate
	b.running.Store(true)
	isNew := byte(0)
	if b.isNew() {
		isNew = 1
	}
	b.send(frameReady, []byte{isNew}) // before it can lead: the founder's first command depends on it
	go b.propose()
	go b.settleProposals()
	go b.watch()
	go b.answerRequests()
}

// isNew says whether the log has nothing yet but the founding of the cluster, and entries without effect.
func (b *bridge) isNew() bool {
	first, err := b.logs.FirstIndex()
	if err != nil || first != 1 {
		return false
	}
	last, err := b.logs.LastIndex()
	for index := first + 1; err == nil && index <= last; index++ {
		_, err = b.silent(index)
	}
	return err == nil
}

// listen takes acknowledgements from the first moment on: Raft restores its snapshot before it runs.
func (b *bridge) listen() {
	for {
		kind, body, err := readFrame(b.reader)
		if err != nil {
			b.orphaned(err)
		}
		if err := b.take(kind, body); err != nil {
			b.fail(err)
		}
	}
}

func (b *bridge) take(kind byte, body []byte) error {
	switch kind {
	case frameApplied, frameCaptured, frameVetted, framePong:
		if len(body) != 8 {
			return fmt.Errorf("bridge: kind %d has %d bytes", kind, len(body))
		}
		b.note(kind, binary.LittleEndian.Uint64(body))
		return nil
	case framePropose:
		return b.takeProposal(body)
	case frameRequest:
		return b.takeRequest(body)
	case frameOwe:
		return b.takeDebt(body)
	case frameRefuse:
		return b.takeStrangers(body)
	default:
		return fmt.Errorf("bridge: frames of kind %d mean nothing here", kind)
	}
}

func (b *bridge) note(kind byte, value uint64) {
	b.progress.Lock()
	defer b.progress.Unlock()
	switch kind {
	case frameApplied:
		b.applied = value
	case frameCaptured:
		b.captured = value
	case frameVetted:
		b.vetted = value
	default:
		b.answered = value
	}
	b.moved.Broadcast()
}

// await waits until reached says so; false when the bridge closes first.
func (b *bridge) await(reached func() bool) bool {
	b.progress.Lock()
	defer b.progress.Unlock()
	for !b.closed && !reached() {
		b.moved.Wait()
	}
	return !b.closed
}

// close ends every wait: nothing is handed over any more.
func (b *bridge) close() {
	b.progress.Lock()
	defer b.progress.Unlock()
	b.closed = true
	b.moved.Broadcast()
}

func (b *bridge) isClosed() bool {
	b.progress.Lock()
	defer b.progress.Unlock()
	return b.closed
}

// orphaned ends this process with the other; after a shutdown that was asked for, in peace.
func (b *bridge) orphaned(err error) {
	if b.isClosed() {
		if b.running.Load() {
			b.losses.finish()
		}
		os.Exit(0)
	}
	log.Printf("the state machine's process is gone (%v); nothing is left to do here", err)
	os.Exit(exitOrphaned)
}

// fail says why and ends the process: what it would do next could be wrong.
func (b *bridge) fail(err error) {
	// The other half may not listen, and the holder of the lock may wait for it or for a disk.
	time.AfterFunc(lastWords, func() { os.Exit(exitBroken) })
	log.Printf("stopping: %v", err)
	b.lock.Lock()
	_ = writeFrame(b.writer, frameFailure, []byte(err.Error()))
	_ = b.writer.Flush()
	os.Exit(exitBroken)
}

// --- sending ---------------------------------------------------------------------------------

func (b *bridge) send(kind byte, body []byte) {
	b.lock.Lock()
	defer b.lock.Unlock()
	b.write(kind, body)
}

// write needs the lock.  An error means that the other half is gone, which listen learns as well.
func (b *bridge) write(kind byte, body []byte) {
	_ = writeFrame(b.writer, kind, body)
	select {
	case b.flushing <- struct{}{}:
	default:
	}
}

// flush empties the buffer whenever something was written: frames that come together leave together.
func (b *bridge) flush() {
	for range b.flushing {
		b.lock.Lock()
		_ = b.writer.Flush()
		b.lock.Unlock()
	}
}

func (b *bridge) sendJSON(kind byte, value any) {
	body, err := json.Marshal(value)
	if err != nil {
		b.fail(err)
	}
	b.send(kind, body)
}

// --- entries ---------------------------------------------------------------------------------

// Apply implements raft.FSM; Raft calls ApplyBatch instead.
func (b *bridge) Apply(entry *raft.Log) any {
	return b.ApplyBatch([]*raft.Log{entry})[0]
}

// ApplyBatch implements raft.BatchingFSM: it returns when the other half has applied all of them.
// The answers stay there, where the proposals came from.
func (b *bridge) ApplyBatch(entries []*raft.Log) []any {
	last := entries[len(entries)-1].Index
	b.handOver(entries)
	b.await(func() bool { return b.applied >= last })
	return make([]any, len(entries))
}

func (b *bridge) handOver(entries []*raft.Log) {
	b.lock.Lock()
	defer b.lock.Unlock()
	for _, entry := range entries {
		if entry.Index <= b.through {
			b.failLocked(fmt.Errorf("entry %d would be applied twice: %d was handed over already", entry.Index, b.through))
		}
		for b.through+1 < entry.Index {
			b.pass(b.through + 1)
		}
		b.add(entry)
	}
	b.writeBatch()
}

// pass adds an entry that Raft keeps to itself; a command there would have been skipped.
func (b *bridge) pass(index uint64) {
	entry, err := b.silent(index)
	if err != nil {
		b.failLocked(fmt.Errorf("entry %d would be skipped: %w", index, err))
	}
	b.add(entry)
}

// silent gives the no-op or barrier at this index, without its data.
func (b *bridge) silent(index uint64) (*raft.Log, error) {
	var entry raft.Log
	err := b.logs.GetLog(index, &entry)
	if errors.Is(err, raft.ErrLogNotFound) && index <= b.snapshots.newestIndex() {
		return &raft.Log{Index: index, Type: raft.LogNoop}, nil // compacted; the snapshot has what was before it
	}
	if err != nil {
		return nil, err
	}
	if entry.Type != raft.LogNoop && entry.Type != raft.LogBarrier {
		return nil, fmt.Errorf("it is a %v", entry.Type)
	}
	return &raft.Log{Index: index, Term: entry.Term, Type: entry.Type}, nil
}

// settle hands over no-ops and barriers at the end of what Raft has applied: nothing else would move the index there.
func (b *bridge) settle(upTo uint64) uint64 {
	b.lock.Lock()
	defer b.lock.Unlock()
	for b.through < upTo && !b.restoring {
		entry, err := b.silent(b.through + 1)
		if err != nil {
			break // a command, whose turn comes
		}
		b.add(entry)
	}
	b.writeBatch()
	return b.through
}

func (b *bridge) failLocked(err error) {
	b.lock.Unlock()
	b.fail(err)
}

// add needs the lock.
func (b *bridge) add(entry *raft.Log) {
	b.batch.add(entry)
	b.through = entry.Index
	if len(b.batch.body) >= entriesTarget {
		b.writeBatch()
	}
}

func (b *bridge) writeBatch() {
	if b.batch.count > 0 {
		b.write(frameEntries, b.batch.take())
	}
}

// entryBatch is the body of a frame: u32 count, then per entry
//
//	u64 index | u64 term | u8 type | i64 appended at, ns | u32 length of data | u32 length of extensions | data | extensions
type entryBatch struct {
	count uint32
	body  []byte
}

func (e *entryBatch) add(entry *raft.Log) {
	if e.count == 0 {
		e.body = append(e.body[:0], 0, 0, 0, 0)
	}
	e.count++
	var stamp int64
	if !entry.AppendedAt.IsZero() {
		stamp = entry.AppendedAt.UnixNano()
	}
	body := binary.LittleEndian.AppendUint64(e.body, entry.Index)
	body = binary.LittleEndian.AppendUint64(body, entry.Term)
	body = append(body, byte(entry.Type))
	body = binary.LittleEndian.AppendUint64(body, uint64(stamp))
	body = binary.LittleEndian.AppendUint32(body, uint32(len(entry.Data)))
	body = binary.LittleEndian.AppendUint32(body, uint32(len(entry.Extensions)))
	body = append(body, entry.Data...)
	e.body = append(body, entry.Extensions...)
}

// take returns a body that is valid until the next add, which uses its memory again.
func (e *entryBatch) take() []byte {
	body := e.body
	binary.LittleEndian.PutUint32(body, e.count)
	e.count = 0
	return body
}

// --- standing --------------------------------------------------------------------------------

type state struct {
	Role          string `json:"role"`
	Term          uint64 `json:"term"`
	LeaderID      string `json:"leader_id"`
	LeaderAddress string `json:"leader_address"`
}

func (b *bridge) state() state {
	address, id := b.raft.LeaderWithID()
	return state{b.raft.State().String(), number(b.raft.Stats()["term"]), string(id), string(address)}
}

// watch tells the other half of every change of role, term and leader.
func (b *bridge) watch() {
	changes := make(chan raft.Observation, 16)
	b.raft.RegisterObserver(raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation:
			return true
		}
		return false
	}))
	for ; ; <-changes {
		b.sendJSON(frameState, struct {
			state
			IsNew bool `json:"is_new"`
		}{b.state(), b.isNew()})
	}
}
