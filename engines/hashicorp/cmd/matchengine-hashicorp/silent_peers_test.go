package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	transport "github.com/Jille/raft-grpc-transport"
	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

const shortTimeout = 100 * time.Millisecond

var withoutTLS = grpc.WithTransportCredentials(insecure.NewCredentials())

func useTimeouts(t *testing.T, wanted timeouts) {
	usual := peerTimeouts
	peerTimeouts = wanted
	t.Cleanup(func() { peerTimeouts = usual })
}

func requireTimeout(t *testing.T, wait func() error) {
	t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- wait() }()
	select {
	case err := <-ended:
		if status.Code(err) != codes.DeadlineExceeded {
			t.Fatalf("expected a timeout, got %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("the wait does not end")
	}
}

// stall sends the first byte of a snapshot of three entries, and returns the wait for the call's end.
func (f *follower) stall(term uint64) func() error {
	connection, err := grpc.NewClient(string(f.address), withoutTLS)
	f.must(err)
	f.t.Cleanup(func() { connection.Close() })
	stream, err := pb.NewRaftTransportClient(connection).InstallSnapshot(context.Background())
	f.must(err)
	f.must(stream.Send(&pb.InstallSnapshotRequest{
		RpcHeader:       &pb.RPCHeader{ProtocolVersion: int64(raft.ProtocolVersionMax), Id: []byte("a"), Addr: []byte("a")},
		SnapshotVersion: 1, Term: term, LastLogIndex: 3, LastLogTerm: 1, Size: 3, Data: []byte("1"),
		Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}))
	return func() error { return stream.RecvMsg(&pb.InstallSnapshotResponse{}) }
}

func TestAFollowerVotesAndAppendsAfterEachStalledSnapshot(t *testing.T) {
	useTimeouts(t, timeouts{chunk: shortTimeout})
	f := newFollower(t)
	for _, log := range []string{"", "1"} {
		requireTimeout(t, f.stall(f.term))
		f.term++
		var vote raft.RequestVoteResponse
		request := &raft.RequestVoteRequest{RPCHeader: leaderHeader, Term: f.term, LastLogIndex: 3, LastLogTerm: 1}
		f.must(f.leader.RequestVote("b", f.address, request, &vote))
		if !vote.Granted {
			t.Fatal("the vote is refused")
		}
		f.extend(log, "1", 0)
	}
	f.reaches("11", 0)
}

func TestAStalledSnapshotThatIsDiscardedEnds(t *testing.T) {
	useTimeouts(t, timeouts{chunk: shortTimeout})
	f := newFollower(t)
	f.extend("", "111", 0)
	requireTimeout(t, f.stall(f.term))
}

// slowReader pauses before each read.
type slowReader struct {
	io.Reader
	pause time.Duration
}

func (r slowReader) Read(data []byte) (int, error) {
	time.Sleep(r.pause)
	return r.Reader.Read(data)
}

func TestASnapshotThatMovesOutlastsTheTimeoutsOfBothEnds(t *testing.T) {
	useTimeouts(t, timeouts{chunk: time.Second})
	f := newFollower(t)
	sender := newConnections(settings{address: "a"}, []grpc.DialOption{withoutTLS}, time.Second, time.Minute).calls()
	defer sender.Close()
	state := strings.Repeat("1", 30)
	request := &raft.InstallSnapshotRequest{
		RPCHeader: leaderHeader, SnapshotVersion: 1, Term: f.term, Size: 30, LastLogIndex: 30, LastLogTerm: 1,
		Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}
	data := slowReader{iotest.OneByteReader(strings.NewReader(state)), 50 * time.Millisecond}
	f.must(sender.InstallSnapshot("b", f.address, request, &raft.InstallSnapshotResponse{}, data))
	f.reaches(state, 1)
}

// stuckPeer returns the address of a server that accepts calls, and has no Raft to take them.
func stuckPeer(t *testing.T) raft.ServerAddress {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	peer := transport.New("b", nil)
	peer.Register(server)
	go server.Serve(listener)
	t.Cleanup(func() {
		peer.Close()
		server.Stop()
	})
	return raft.ServerAddress(listener.Addr().String())
}

func TestEveryCallToAStuckPeerEnds(t *testing.T) {
	address := stuckPeer(t)
	entries := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}
	snapshotOf := func(size int) func(peerTransport) error {
		return func(peers peerTransport) error {
			data := bytes.NewReader(make([]byte, size))
			return peers.InstallSnapshot("b", address, &raft.InstallSnapshotRequest{}, &raft.InstallSnapshotResponse{}, data)
		}
	}
	// Only the timeout that is meant for a call is short.
	const long = time.Hour
	forControl := timeouts{control: shortTimeout, entries: long, restore: long}
	forEntries := timeouts{control: long, entries: shortTimeout, restore: long}
	forRestore := timeouts{control: long, entries: long, restore: shortTimeout}
	for name, c := range map[string]struct {
		timeouts timeouts
		call     func(peerTransport) error
	}{
		"heartbeat": {forControl, func(peers peerTransport) error {
			return peers.AppendEntries("b", address, &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{})
		}},
		"pre-vote": {forControl, func(peers peerTransport) error {
			return peers.RequestPreVote("b", address, &raft.RequestPreVoteRequest{Term: 1}, &raft.RequestPreVoteResponse{})
		}},
		"vote": {forControl, func(peers peerTransport) error {
			return peers.RequestVote("b", address, &raft.RequestVoteRequest{Term: 1}, &raft.RequestVoteResponse{})
		}},
		"TimeoutNow": {forControl, func(peers peerTransport) error {
			return peers.TimeoutNow("b", address, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{})
		}},
		"append": {forEntries, func(peers peerTransport) error {
			return peers.AppendEntries("b", address, entries, &raft.AppendEntriesResponse{})
		}},
		"pipeline": {forEntries, func(peers peerTransport) error {
			pipeline, err := peers.AppendEntriesPipeline("b", address)
			if err != nil {
				return err
			}
			defer pipeline.Close()
			future, err := pipeline.AppendEntries(entries, &raft.AppendEntriesResponse{})
			if err != nil {
				return err
			}
			return future.Error()
		}},
		"snapshot's data":     {forEntries, snapshotOf(32 << 20)},
		"snapshot's response": {forRestore, snapshotOf(1)},
	} {
		t.Run(name, func(t *testing.T) {
			useTimeouts(t, c.timeouts)
			bulk, control := connectToPeers(settings{address: "a"}, []grpc.DialOption{withoutTLS})
			peers := splitTransport{bulk.calls(), control.calls()}
			defer peers.Close()
			requireTimeout(t, func() error { return c.call(peers) })
		})
	}
}
