package main

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// loneFounder keeps the requests of peers from a founder that never had another member.  Whoever calls it belongs to another
// history, whose entries may have the same indexes and terms.  See host/lone_founder.py.
type loneFounder struct {
	nodeID   string
	nodeFile string
	callers  *callers
	// hasEnded is for good: the other half sets the flag only before Raft starts.
	hasEnded atomic.Bool
}

func newLoneFounder(s settings, c *callers) *loneFounder {
	founder := &loneFounder{nodeID: s.raftID, nodeFile: s.nodeFile(), callers: c}
	founder.isAlone() // a node that is none must not depend on a later read
	return founder
}

// isAlone keeps its answer while the file cannot be read.
func (l *loneFounder) isAlone() bool {
	if l.hasEnded.Load() {
		return false
	}
	if node, err := readNodeFile(l.nodeFile); err == nil && !node.IsLoneFounder {
		l.hasEnded.Store(true)
	}
	return !l.hasEnded.Load()
}

func (l *loneFounder) refuse(_ context.Context, request fromPeer) error {
	if !l.isAlone() {
		return nil
	}
	l.callers.report(request)
	return status.Errorf(codes.Unavailable, "node %s has founded a cluster of its own, which has no other member", l.nodeID)
}
