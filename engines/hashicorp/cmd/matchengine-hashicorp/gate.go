package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// host is the other half, which asks the peers and decides.
type host interface {
	debtChanged(position)
	calledBy(caller)
	contradicted(text string)
	// vetLeader waits until the leader's snapshot may replace the state; false if the node stops instead.
	vetLeader(caller) bool
	fail(error)
}

// gate keeps those requests of peers from Raft by which a lost disk would lose acknowledged entries.
type gate struct {
	host      host
	header    raft.RPCHeader
	maxHold   time.Duration
	callers   *callers
	candidacy *candidacy
	debt      *debt
	applied   appliedEntries
	// strangers are the addresses of callers that the other half does not know to be of this cluster.
	strangers atomic.Pointer[[]string]
}

// openGate comes before Raft starts, and may change its configuration.
func openGate(s settings, kept *stores, h host, config *raft.Config) (*gate, error) {
	g := &gate{
		host:      h,
		header:    raft.RPCHeader{ProtocolVersion: config.ProtocolVersion, ID: []byte(s.raftID), Addr: []byte(s.address)},
		maxHold:   s.electionTimeout,
		callers:   &callers{onCall: h.calledBy},
		candidacy: &candidacy{},
		applied:   newAppliedEntries(kept, s.applied),
	}
	var err error
	if g.debt, err = openDebt(kept, g.candidacy, h.debtChanged); err != nil {
		return nil, err
	}
	if g.debt.isOpen() {
		g.candidacy.suspend(config)
	}
	return g, nil
}

// start begins what needs Raft, to which call hands a request.
func (g *gate) start(r *raft.Raft, call func(*raft.AppendEntriesRequest)) error {
	g.candidacy.raft = r
	g.candidacy.call = call
	go g.candidacy.forgetSilentLeaders()
	// A crash may have come between the last entry and the end of the debt.
	return g.debt.settle()
}

// hold lets a request wait until the debt is known.  A refusal would make the leader of a new node log an error and back off.
func (g *gate) hold(ctx context.Context, request fromPeer) error {
	if !g.debt.isOpen() {
		return nil
	}
	g.callers.report(request)
	if g.debt.current() != unknownDebt {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.maxHold)
	defer cancel()
	select {
	case <-g.debt.known:
		return nil
	case <-ctx.Done():
		return status.Errorf(codes.Unavailable, "node %s has no data, and asks the other voters first", g.header.ID)
	}
}

// refuseStrangers comes after hold, because the strangers are named while their requests wait.
func (g *gate) refuseStrangers(_ context.Context, request fromPeer) error {
	strangers := g.strangers.Load()
	if strangers == nil || !slices.Contains(*strangers, callerOf(request).Address) {
		return nil
	}
	g.callers.report(request)
	return status.Errorf(codes.Unavailable, "node %s is not a member of the caller's cluster", g.header.ID)
}

// admits responds to a request that Raft must not get.
func (g *gate) admits(r *raft.Raft, rpc raft.RPC) bool {
	owed := g.debt.current()
	switch request := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		if last := (position{request.LastLogTerm, request.LastLogIndex}); !last.reaches(owed) {
			rpc.Respond(&raft.RequestVoteResponse{RPCHeader: g.header, Term: r.CurrentTerm()}, nil)
			return false
		}
	case *raft.RequestPreVoteRequest:
		if last := (position{request.LastLogTerm, request.LastLogIndex}); !last.reaches(owed) {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: g.header, Term: r.CurrentTerm()}, nil)
			return false
		}
	case *raft.TimeoutNowRequest:
		if owed != noDebt {
			rpc.Respond(nil, fmt.Errorf("node %s began without data, and has not caught up", g.header.ID))
			return false
		}
		g.candidacy.allow() // a leader needs its timeouts, and cannot wait for them
	}
	if text := g.applied.contradiction(r, rpc.Command); text != "" {
		g.host.contradicted(text)
		rpc.Respond(nil, errors.New(text))
		return false
	}
	return true
}

// settle follows each request that may have added to the log of a node in debt.
func (g *gate) settle() {
	if err := g.debt.settle(); err != nil {
		g.host.fail(err)
	}
}
