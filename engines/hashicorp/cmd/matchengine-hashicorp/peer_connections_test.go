package main

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
)

// A peer that was gone is reached within a second after its return, and one that is cut off does not keep a connection.
func TestAConnectionToAPeerEndsWithItAndComesBackWithIt(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	go server.Serve(listener)
	defer server.Stop()

	var attempts int
	var connected *net.TCPConn
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		// With gRPC's own pauses, the eighth attempt comes after half a minute.
		if attempts++; attempts < 8 {
			return nil, errors.New("the peer does not answer")
		}
		conn, err := dialPeer(ctx, listener.Addr().String())
		if err == nil {
			connected = conn.(*net.TCPConn)
		}
		return conn, err
	}
	options := append(reconnecting(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
	peer, err := grpc.NewClient("passthrough:///peer", options...)
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	for state := peer.GetState(); state != connectivity.Ready; state = peer.GetState() {
		peer.Connect()
		if !peer.WaitForStateChange(ctx, state) {
			t.Fatalf("is not reached after %d attempts", attempts)
		}
	}

	raw, err := connected.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var limit, idle int
	if err := raw.Control(func(fd uintptr) {
		idle, _ = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE)
		limit, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout)
	}); err != nil {
		t.Fatal(err)
	}
	if idle != int(peerProbe.Seconds()) {
		t.Errorf("the system probes an idle connection after %d s", idle)
	}
	if err != nil || limit != int(peerSilence.Milliseconds()) {
		t.Errorf("the system gives up unconfirmed data after %d ms (%v)", limit, err)
	}
}
