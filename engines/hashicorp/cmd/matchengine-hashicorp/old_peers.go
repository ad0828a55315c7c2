package main

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// oldPeerTransport supplies what peers on old versions of Raft and its transport leave out;
// docs/specifications/raft-wire.md lists that.
type oldPeerTransport struct {
	peerTransport
	// raft is nil until Raft has started, which needs its transport first.
	raft atomic.Pointer[raft.Raft]
}

// RequestPreVote implements raft.WithPreVote.  A peer that does not know the call votes without a pre-vote, so it counts
// as granted.  Raft has the same rule, but recognizes such a peer only by the error text of its own TCP transport.
func (t *oldPeerTransport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, request *raft.RequestPreVoteRequest, response *raft.RequestPreVoteResponse,
) error {
	err := t.peerTransport.RequestPreVote(id, target, request, response)
	if status.Code(err) == codes.Unimplemented {
		response.Term, response.Granted = request.Term, true
		return nil
	}
	return err
}

// SetHeartbeatHandler implements raft.Transport.
func (t *oldPeerTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.peerTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.complete(rpc)
		handle(rpc)
	})
}

// complete fills in the fields that the request of an old leader lacks.
func (t *oldPeerTransport) complete(rpc raft.RPC) {
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		t.nameLeader(&request.RPCHeader, request.Leader)
	case *raft.InstallSnapshotRequest:
		t.nameLeader(&request.RPCHeader, request.Leader)
		// Transport v1.1.0 drops the version.  With version 0, Raft would take the voters' addresses as their ids and
		// forget the non-voters.  This node would then not find itself among the members, and never stand for election.
		if request.SnapshotVersion == 0 && len(request.Configuration) > 0 {
			request.SnapshotVersion = 1
		}
	}
}

// nameLeader gives a header without an id that of the member at the leader's address.  Otherwise the node's status and
// metrics would say that it has no leader.
func (t *oldPeerTransport) nameLeader(header *raft.RPCHeader, address []byte) {
	r := t.raft.Load()
	if len(header.ID) > 0 || r == nil {
		return
	}
	for _, server := range r.GetConfiguration().Configuration().Servers {
		if server.Address == t.DecodePeer(address) {
			header.ID, header.Addr = []byte(server.ID), address
		}
	}
}
