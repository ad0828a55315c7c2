package main

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	transport "github.com/Jille/raft-grpc-transport"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// The peer is a stock server, and the name server goes away before this node's first call for Raft.
func TestAfterAKeepAliveRaftNeedsNoNewConnection(t *testing.T) {
	address := serveAgreeingPeer(t, "b")
	var isNameServerDown atomic.Bool
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		if isNameServerDown.Load() {
			return nil, errors.New("no name server")
		}
		return dialPeer(ctx, address)
	}
	var sent []string
	record := func(
		ctx context.Context, method string, request, response any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		sent = append(sent, method)
		return invoke(ctx, method, request, response, cc, options...)
	}
	peers := transport.New("a.test:1", []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial),
		sendKeepAlives(), grpc.WithChainUnaryInterceptor(record),
	})
	defer peers.Close()
	calls := peers.Transport().(peerTransport)

	standby := &standbyConnections{ownID: "a", peers: calls}
	standby.call(raft.Server{ID: "b", Address: "b.test:1"})
	isNameServerDown.Store(true)

	_ = calls.RequestPreVote("b", "b.test:1", &raft.RequestPreVoteRequest{Term: 2}, &raft.RequestPreVoteResponse{})
	if err := calls.AppendEntries("b", "b.test:1", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{}); err != nil {
		t.Error(err)
	}
	if sent[0] != keepAliveMethod || sent[1] != "/RaftTransport/RequestPreVote" {
		t.Errorf("a keep-alive and a pre-vote were sent as %v", sent[:2])
	}
}
