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
	// peerConnect is how long one attempt to connect may take: with TLS, three round trips and a few lost packets.
	peerConnect  = 5 * time.Second
	maxPeerPause = 500 * time.Millisecond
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
func reconnecting() []grpc.DialOption {
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxPeerPause}
	return []grpc.DialOption{
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: peerConnect}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: peerPing, Timeout: peerSilence}),
	}
}

// dialPeer resolves the name at each attempt.  The probes end a connection to a lost machine also while calls only wait for
// their responses, and no data are unconfirmed.
func dialPeer(ctx context.Context, address string) (net.Conn, error) {
	return (&net.Dialer{KeepAlive: peerProbe}).DialContext(ctx, "tcp", address)
}
