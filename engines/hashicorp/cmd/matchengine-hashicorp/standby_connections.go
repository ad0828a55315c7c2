package main

import (
	"context"
	"slices"
	"sync"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
)

const (
	keepAliveEvery = time.Second
	// keepAliveMethod is served by nobody, so every kind of peer refuses it as unimplemented and changes nothing.  gRPC's
	// own pings would not do: they open no connection, and Go servers hang up on frequent ones.
	keepAliveMethod = "/RaftTransport/KeepAlive"
)

// standbyConnections keeps a voter's connections to the other members open and in use.  Raft itself first calls them in an
// election, which would then need the name server and a handshake.
type standbyConnections struct {
	ownID raft.ServerID
	peers raft.WithPreVote
	// calling has the addresses with a call in flight.  A call may wait long behind a snapshot.
	calling sync.Map
}

// keep runs as long as Raft does.
func (s *standbyConnections) keep(r *raft.Raft) {
	for ; r.State() != raft.Shutdown; time.Sleep(keepAliveEvery) {
		s.callAll(r.GetConfiguration().Configuration().Servers)
	}
}

func (s *standbyConnections) callAll(members []raft.Server) {
	isOwnVote := func(member raft.Server) bool { return member.ID == s.ownID && member.Suffrage == raft.Voter }
	if !slices.ContainsFunc(members, isOwnVote) {
		return
	}
	for _, member := range members {
		if member.ID != s.ownID {
			go s.call(member)
		}
	}
}

// call asks for a pre-vote in term 0, which no candidate does, and which sendKeepAlives renames.  The transport offers no
// other way to its connections.
func (s *standbyConnections) call(member raft.Server) {
	if _, isInFlight := s.calling.LoadOrStore(member.Address, nil); isInFlight {
		return
	}
	defer s.calling.Delete(member.Address)
	_ = s.peers.RequestPreVote(member.ID, member.Address, &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
}

// sendKeepAlives is an option for the transport's connections.  Raft would log a warning for each pre-vote that it refuses.
func sendKeepAlives() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, request, response any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		if preVote, ok := request.(*pb.RequestPreVoteRequest); ok && preVote.GetTerm() == 0 {
			method = keepAliveMethod
		}
		return invoke(ctx, method, request, response, cc, options...)
	})
}
