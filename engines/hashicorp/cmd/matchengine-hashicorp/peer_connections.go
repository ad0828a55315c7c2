package main

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"
)

const (
	minPeerConnect = time.Second
	maxPeerPause   = 500 * time.Millisecond
	// peerSilence is how long a peer's machine may leave data unconfirmed before its connection ends.
	peerSilence = 5 * time.Second
	// peerProbe is the pause between two probes of the system on a connection without traffic.
	peerProbe = time.Second
	// peerPing is above the five minutes within which Go servers hang up on clients that ping a second time.
	peerPing = 6 * time.Minute
)

// reconnecting are options for connections to peers, which work again as soon as the peer does.
//
// By itself gRPC rests up to two minutes between two attempts to connect.  The system does the same between two attempts
// to send to a machine that was cut off, unless the connection ends; with keepalive, gRPC has it end after its timeout.
// One attempt to connect may take connect, and a second at the least.
func reconnecting(connect time.Duration) []grpc.DialOption {
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxPeerPause}
	return []grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: max(minPeerConnect, connect)}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: peerPing, Timeout: peerSilence}),
	}
}

// dialPeer resolves the name at each attempt.  Followers send each other nothing until an election, so without probes the
// first request for a vote could go to an address that the peer has left long ago, and wait there for peerSilence.
func dialPeer(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{KeepAlive: peerProbe}).DialContext(ctx, "tcp", address)
}
