package main

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// peerTransport is all that Raft looks for in a transport.
type peerTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// installGuard hands the requests of peers to Raft, and adds the rules for snapshots that Raft lacks (figure 13 of the
// paper).  Raft installs every snapshot, also a late or repeated one: that takes the state machine back and deletes
// acknowledged entries.  It also refuses entries behind a snapshot unless they are the first that it gets.
//
// Requests pass one at a time, so no entry arrives between the check of a snapshot and its installation.  Heartbeats do not
// pass here, and do not touch the log.
type installGuard struct {
	*oldPeerTransport
	logs     *clearedLog
	requests chan raft.RPC
}

func newInstallGuard(peers raft.Transport, logs raft.LogStore) *installGuard {
	return &installGuard{&oldPeerTransport{peerTransport: peers.(peerTransport)}, &clearedLog{LogStore: logs}, make(chan raft.RPC)}
}

// Consumer implements raft.Transport.
func (g *installGuard) Consumer() <-chan raft.RPC {
	return g.requests
}

func (g *installGuard) relay(r *raft.Raft, gate *gate) {
	g.raft.Store(r)
	for rpc := range g.peerTransport.Consumer() {
		g.complete(rpc)
		if !gate.admits(r, rpc) {
			continue
		}
		switch request := rpc.Command.(type) {
		case *raft.InstallSnapshotRequest:
			g.install(r, rpc, request, gate.host)
			gate.settle()
			continue
		case *raft.AppendEntriesRequest:
			g.skipCompacted(request, r.AppliedIndex())
		}
		if gate.debt.isOpen() {
			rpc.RespChan <- g.call(rpc.Command, nil)
			gate.settle()
		} else {
			g.requests <- rpc
		}
	}
}

// install lets Raft install a snapshot only if the node lacks its last entry.
func (g *installGuard) install(r *raft.Raft, rpc raft.RPC, request *raft.InstallSnapshotRequest, h host) {
	// An empty append has Raft check the sender's term, follow it, and look for that entry.
	answer := g.call(&raft.AppendEntriesRequest{
		RPCHeader: request.RPCHeader, Term: request.Term, Leader: request.Leader,
		PrevLogEntry: request.LastLogIndex, PrevLogTerm: request.LastLogTerm,
	}, nil)
	probe, ok := answer.Response.(*raft.AppendEntriesResponse)
	if ok && probe.Term == request.Term && (probe.Success || request.LastLogIndex <= r.AppliedIndex()) {
		go func() {
			_, err := io.Copy(io.Discard, rpc.Reader) // a sender takes an early answer for a failure
			rpc.Respond(&raft.InstallSnapshotResponse{Term: probe.Term, Success: true}, err)
		}()
		return
	}
	// Raft refuses the snapshot of a deposed leader, whose log may rightly differ.
	isDeposed := request.Term < r.CurrentTerm()
	if !isDeposed && !h.vetLeader(newCaller(request.ID, request.Addr, request.Leader)) {
		rpc.Respond(nil, raft.ErrRaftShutdown)
		return
	}
	answer = g.call(request, rpc.Reader)
	if response, ok := answer.Response.(*raft.InstallSnapshotResponse); ok && response.Success {
		g.logs.next.Store(request.LastLogIndex + 1)
	}
	rpc.RespChan <- answer
}

func (g *installGuard) call(command any, data io.Reader) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	g.requests <- raft.RPC{Command: command, Reader: data, RespChan: answer}
	return <-answer
}

// skipCompacted spares Raft the search for entries that only a snapshot holds.  What is applied is committed, so every
// leader whose term Raft accepts has the same.
func (g *installGuard) skipCompacted(request *raft.AppendEntriesRequest, applied uint64) {
	previous, count := request.PrevLogEntry, uint64(len(request.Entries))
	first, err := g.logs.FirstIndex()
	if err != nil || previous > applied || (first > 0 && previous >= first) {
		return
	}
	request.PrevLogEntry, request.PrevLogTerm = 0, 0
	request.Entries = request.Entries[min(applied-previous, count):]
	// Raft would commit up to its own last entry, which this request does not vouch for.
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, previous+count)
}

// clearedLog lets Raft go on behind a snapshot that has replaced a longer log.  Raft deletes that log but remembers its last
// index, and takes no entry up to there unless it finds one that conflicts.
type clearedLog struct {
	raft.LogStore
	next atomic.Uint64 // the index behind the installed snapshot; 0 once the log has entries again
}

// GetLog implements raft.LogStore.  Term 0 conflicts with every entry.
func (c *clearedLog) GetLog(index uint64, entry *raft.Log) error {
	err := c.LogStore.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) && index > 0 && index == c.next.Load() {
		*entry = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// StoreLogs implements raft.LogStore.
func (c *clearedLog) StoreLogs(entries []*raft.Log) error {
	c.next.Store(0)
	return c.LogStore.StoreLogs(entries)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (c *clearedLog) IsMonotonic() bool {
	return watchedLog{LogStore: c.LogStore}.IsMonotonic()
}

// finishInstall deletes a log that does not lead up to the newest snapshot, which is what a crash during an installation
// leaves.  The snapshot is not installed again, and no entry would fit behind that log.
func finishInstall(kept *stores) error {
	found, err := kept.snapshots.List()
	if err != nil || len(found) == 0 {
		return err
	}
	first, errFirst := kept.logs.FirstIndex()
	last, errLast := kept.logs.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil || last == 0 || first > found[0].Index {
		return err
	}
	if last >= found[0].Index {
		var entry raft.Log
		if err := kept.logs.GetLog(found[0].Index, &entry); err != nil || entry.Term == found[0].Term {
			return err
		}
	}
	return kept.logs.DeleteRange(first, last)
}
