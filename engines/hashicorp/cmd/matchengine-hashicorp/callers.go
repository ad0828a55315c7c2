package main

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
)

const reportEvery = time.Second

// caller is the sender of a request to Raft.  Old versions announce no id.
type caller struct {
	ID      string `json:"id"`
	Address string `json:"address"`
}

// newCaller takes the header's fields, and the address that old versions send in the request itself.
func newCaller(id, address, oldAddress []byte) caller {
	return caller{string(id), cmp.Or(string(address), string(oldAddress))}
}

func callerOf(request fromPeer) caller {
	var oldAddress []byte
	switch found := request.(type) {
	case interface{ GetLeader() []byte }:
		oldAddress = found.GetLeader()
	case interface{ GetCandidate() []byte }:
		oldAddress = found.GetCandidate()
	}
	return newCaller(request.GetRpcHeader().GetId(), request.GetRpcHeader().GetAddr(), oldAddress)
}

func (c caller) name() string {
	return cmp.Or(c.ID, c.Address)
}

// callers passes on who calls: each one at once, and then about once a second.
type callers struct {
	onCall func(caller)

	lock     sync.Mutex
	reported map[caller]bool
	since    time.Time
}

func (c *callers) report(request fromPeer) {
	// Nobody can be asked without an address.
	if sender := callerOf(request); sender.Address != "" && c.isDue(sender) {
		c.onCall(sender)
	}
}

func (c *callers) isDue(sender caller) bool {
	c.lock.Lock()
	defer c.lock.Unlock()
	if time.Since(c.since) >= reportEvery {
		c.reported = map[caller]bool{}
		c.since = time.Now()
	}
	wasReported := c.reported[sender]
	c.reported[sender] = true
	return !wasReported
}

// checkRequests are options of a server that fails a request to Raft if check does.  They see heartbeats too, and check may
// wait without holding up other calls.
func checkRequests(check func(context.Context, fromPeer) error) []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(
			func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				if message, ok := request.(fromPeer); ok {
					if err := check(ctx, message); err != nil {
						return nil, err
					}
				}
				return handle(ctx, request)
			}),
		grpc.ChainStreamInterceptor(
			func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				return handle(server, requestStream{stream, check})
			}),
	}
}

type requestStream struct {
	grpc.ServerStream
	check func(context.Context, fromPeer) error
}

// RecvMsg implements grpc.ServerStream.
func (s requestStream) RecvMsg(message any) error {
	if err := s.ServerStream.RecvMsg(message); err != nil {
		return err
	}
	if request, ok := message.(fromPeer); ok {
		return s.check(s.Context(), request)
	}
	return nil
}
