package main

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// maxFailing is how long a connection may give only errors.  After that it may lead to another server, and is closed.
const maxFailing = time.Second

// peerCheck notices another server at a member's address, which may have taken over its former IP address.  Raft would
// count that server's responses as the member's, and gRPC looks a name up again only when a connection ends.
type peerCheck struct {
	// raft is nil until Raft has started, which needs its transport first.
	raft atomic.Pointer[raft.Raft]
	dial func(context.Context, string) (net.Conn, error)
	mu   sync.Mutex
	// links are the newest connections, by address.
	links map[string]*link
}

type link struct {
	conn net.Conn
	// failingSince is zero if the last call has succeeded.
	failingSince time.Time
}

func newPeerCheck() *peerCheck {
	return &peerCheck{dial: dialPeer, links: map[string]*link{}}
}

// dialOptions also keep gRPC from a proxy in the environment, which is meant for the web.
func (p *peerCheck) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(p.connect), grpc.WithChainUnaryInterceptor(p.call), grpc.WithChainStreamInterceptor(p.stream),
	}
}

func (p *peerCheck) connect(ctx context.Context, address string) (net.Conn, error) {
	conn, err := p.dial(ctx, address)
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.links[address] = &link{conn: conn}
	}
	return conn, err
}

func (p *peerCheck) call(
	ctx context.Context, method string, request, response any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
	options ...grpc.CallOption,
) error {
	var reached peer.Peer
	err := invoke(ctx, method, request, response, cc, append(options, grpc.Peer(&reached))...)
	if err == nil {
		err = p.requireMember(cc.Target(), response)
	}
	// Calls fail without reaching anybody while a new connection is in its handshake, which takes long on a slow link.
	hasReachedServer := reached.Addr != nil
	// The right server refuses keep-alive calls like any other, and an old one also pre-votes.
	if hasReachedServer && status.Code(err) != codes.Unimplemented {
		p.note(cc.Target(), err != nil)
	}
	return err
}

// stream checks the responses only: after a stream has failed, Raft makes single calls.
func (p *peerCheck) stream(
	ctx context.Context, kind *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, kind, cc, method, options...)
	if err != nil {
		return nil, err
	}
	return memberStream{stream, p, cc.Target()}, nil
}

type memberStream struct {
	grpc.ClientStream
	check   *peerCheck
	address string
}

// RecvMsg implements grpc.ClientStream.
func (s memberStream) RecvMsg(response any) error {
	if err := s.ClientStream.RecvMsg(response); err != nil {
		return err
	}
	return s.check.requireMember(s.address, response)
}

// requireMember accepts a response without an id, as old versions send it.
func (p *peerCheck) requireMember(address string, response any) error {
	message, ok := response.(fromPeer)
	if !ok {
		return nil
	}
	id, member := string(message.GetRpcHeader().GetId()), memberAt(p.raft.Load(), address)
	if id != "" && member != "" && id != member {
		return status.Errorf(codes.Unavailable, "%q has answered at the address of %q", id, member)
	}
	return nil
}

func (p *peerCheck) note(address string, hasFailed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch link := p.links[address]; {
	case link == nil:
	case !hasFailed:
		link.failingSince = time.Time{}
	case link.failingSince.IsZero():
		link.failingSince = time.Now()
	case time.Since(link.failingSince) >= maxFailing:
		link.conn.Close()
		delete(p.links, address)
	}
}

// memberAt is the id of the member with this address, or "" before Raft has started and for addresses of no member.
func memberAt(r *raft.Raft, address string) string {
	if r != nil {
		for _, server := range r.GetConfiguration().Configuration().Servers {
			if string(server.Address) == address {
				return string(server.ID)
			}
		}
	}
	return ""
}

// refuseOwnCalls is an option of a server.  A node that has taken over a member's former IP address calls itself, and as
// the leader it would step down for its own heartbeat.
func refuseOwnCalls(id string) grpc.ServerOption {
	return grpc.ChainUnaryInterceptor(
		func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if message, ok := request.(fromPeer); ok && string(message.GetRpcHeader().GetId()) == id {
				return nil, status.Errorf(codes.FailedPrecondition, "the sender calls itself %q, as this node does", id)
			}
			return handle(ctx, request)
		})
}
