package main

import (
	"errors"

	"github.com/hashicorp/raft"
)

// splitTransport sends heartbeats and votes on connections of their own.  Behind entries or a snapshot on a slow link, they
// would wait for longer than Raft's timeouts, and every burst of writes would cost the leader its place.
type splitTransport struct {
	// peerTransport sends entries and snapshots, and receives everything.
	peerTransport
	control peerTransport
}

// AppendEntries implements raft.Transport.
func (t splitTransport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse,
) error {
	if isHeartbeat := len(request.Entries) == 0 && request.PrevLogEntry == 0; isHeartbeat {
		return t.control.AppendEntries(id, target, request, response)
	}
	return t.peerTransport.AppendEntries(id, target, request, response)
}

// RequestPreVote implements raft.WithPreVote.
func (t splitTransport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	return t.control.RequestPreVote(id, target, request, response)
}

// RequestVote implements raft.Transport.
func (t splitTransport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse,
) error {
	return t.control.RequestVote(id, target, request, response)
}

// TimeoutNow implements raft.Transport.  The leader refuses writes until this call returns, so it needs the short timeout.
// It overtakes no entry: Raft calls it when the peer has acknowledged them all.
func (t splitTransport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse,
) error {
	return t.control.TimeoutNow(id, target, request, response)
}

// Close implements raft.WithClose.
func (t splitTransport) Close() error {
	return errors.Join(t.control.Close(), t.peerTransport.Close())
}
