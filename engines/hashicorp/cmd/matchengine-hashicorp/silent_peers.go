package main

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const installSnapshotMethod = "/RaftTransport/InstallSnapshot"

// timeouts end the waits for a silent peer, for which neither Raft nor its transport has a limit.  Each is for one
// message, so a transfer that moves may take any time.
type timeouts struct {
	// chunk is for the next message of a snapshot that this node receives.
	chunk time.Duration
	// control is for the response to a heartbeat, a request for a vote, or TimeoutNow.
	control time.Duration
	// entries is for the response to an append, and for room to send one, or a chunk of a snapshot.
	entries time.Duration
	// restore is for the response to a snapshot, which the peer first stores and loads.
	restore time.Duration
}

// peerTimeouts is a variable so that tests need not wait as long.
var peerTimeouts = timeouts{
	// Raft neither votes nor appends meanwhile, so this is short.  The largest chunks, the native backend's, need a second
	// at 64 KiB/s.
	chunk:   peerSilence + time.Second,
	control: peerSilence,
	// The largest request needs 64 s at 64 KiB/s, and so does a full window before a small one.
	entries: 150 * time.Second,
	restore: 10 * time.Minute,
}

func silenceError(timeout time.Duration) error {
	return status.Errorf(codes.DeadlineExceeded, "the peer has been silent for %v", timeout)
}

// limitReceivedSnapshots is an option of a server.  Raft reads a snapshot in its main loop.
func limitReceivedSnapshots(timeout time.Duration) grpc.ServerOption {
	return grpc.ChainStreamInterceptor(
		func(server any, stream grpc.ServerStream, call *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			if call.FullMethod == installSnapshotMethod {
				stream = &receivedSnapshot{ServerStream: stream, timeout: timeout}
			}
			return handle(server, stream)
		})
}

type receivedSnapshot struct {
	grpc.ServerStream
	timeout    time.Duration
	hasExpired bool
}

// RecvMsg implements grpc.ServerStream.  A server cannot interrupt a read, so one that has expired lasts until the call ends.
func (s *receivedSnapshot) RecvMsg(message any) error {
	// After an error Raft reads on, to discard the rest.
	if s.hasExpired {
		return silenceError(s.timeout)
	}
	received := make(chan error, 1)
	go func() { received <- s.ServerStream.RecvMsg(message) }()
	timer := time.NewTimer(s.timeout)
	defer timer.Stop()
	select {
	case err := <-received:
		return err
	case <-timer.C:
		s.hasExpired = true
		return silenceError(s.timeout)
	}
}

// limitCalls are options for connections to peers.  The system ends a connection only if the peer's machine is lost; a
// frozen or stuck process would keep a call open.
func limitCalls(timeout, restore time.Duration) []grpc.DialOption {
	call := func(
		ctx context.Context, method string, request, response any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
		options ...grpc.CallOption,
	) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return invoke(ctx, method, request, response, cc, options...)
	}
	stream := func(
		ctx context.Context, kind *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		limited := &limitedStream{sendTimeout: timeout, responseTimeout: timeout}
		if method == installSnapshotMethod {
			limited.responseTimeout = restore
		}
		ctx, limited.cancel = context.WithCancel(ctx)
		err := limited.within(timeout, func() (err error) {
			limited.ClientStream, err = open(ctx, kind, cc, method, options...)
			return err
		})
		if err != nil {
			limited.cancel()
			return nil, err
		}
		return limited, nil
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(call), grpc.WithChainStreamInterceptor(stream)}
}

// limitedStream is a pipeline of appends, or a snapshot that this node sends.
type limitedStream struct {
	grpc.ClientStream
	cancel          context.CancelFunc
	sendTimeout     time.Duration
	responseTimeout time.Duration
}

// SendMsg implements grpc.ClientStream.
func (s *limitedStream) SendMsg(request any) error {
	return s.within(s.sendTimeout, func() error { return s.ClientStream.SendMsg(request) })
}

// RecvMsg implements grpc.ClientStream.  The transport calls it only while a response is due, so an idle pipeline stays open.
func (s *limitedStream) RecvMsg(response any) error {
	return s.within(s.responseTimeout, func() error { return s.ClientStream.RecvMsg(response) })
}

func (s *limitedStream) within(timeout time.Duration, step func() error) error {
	timer := time.AfterFunc(timeout, s.cancel)
	err := step()
	if hasExpired := !timer.Stop(); hasExpired {
		return silenceError(timeout)
	}
	return err
}
