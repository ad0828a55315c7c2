package main

import (
	"context"
	"net"
	"testing"

	transport "github.com/Jille/raft-grpc-transport"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

func transportTo(address string) peerTransport {
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return dialPeer(ctx, address) }
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial)}
	return transport.New("a.test:1", options).Transport().(peerTransport)
}

// Each connection leads to a server of its own.  The one for entries has the caller's id, and so refuses every call.
func TestHeartbeatsAndVotesDoNotShareAConnectionWithEntries(t *testing.T) {
	peers := splitTransport{transportTo(serveAgreeingPeer(t, "a")), transportTo(serveAgreeingPeer(t, "b"))}
	defer peers.Close()
	own := raft.RPCHeader{ID: []byte("a")}
	appendAll := func(entries ...*raft.Log) error {
		return peers.AppendEntries("b", "b", &raft.AppendEntriesRequest{RPCHeader: own, Entries: entries}, &raft.AppendEntriesResponse{})
	}
	for call, err := range map[string]error{
		"entries":   appendAll(&raft.Log{Index: 1}),
		"heartbeat": appendAll(),
		"pre-vote":  peers.RequestPreVote("b", "b", &raft.RequestPreVoteRequest{RPCHeader: own}, &raft.RequestPreVoteResponse{}),
		"vote":      peers.RequestVote("b", "b", &raft.RequestVoteRequest{RPCHeader: own}, &raft.RequestVoteResponse{}),
	} {
		if wasWithEntries := status.Code(err) == codes.FailedPrecondition; wasWithEntries != (call == "entries") {
			t.Errorf("%s: %v", call, err)
		}
	}
}
