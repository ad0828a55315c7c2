package main

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	transport "github.com/Jille/raft-grpc-transport"
	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// connectPeer returns a client of a transport whose requests take serves.
func connectPeer(t *testing.T, serve func(raft.RPC)) pb.RaftTransportClient {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	manager := transport.New("127.0.0.1:1", nil)
	server := grpc.NewServer(refuseMalformed()...)
	manager.Register(server)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	go func() {
		for request := range manager.Transport().Consumer() {
			serve(request)
		}
	}()
	peer, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	return pb.NewRaftTransportClient(peer)
}

func TestAMalformedRequestOfAPeerIsRefused(t *testing.T) {
	peer := connectPeer(t, func(request raft.RPC) { t.Errorf("Raft would get %v", request.Command) })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	header := &pb.RPCHeader{ProtocolVersion: 3}
	entries := func(entries ...*pb.Log) *pb.AppendEntriesRequest {
		return &pb.AppendEntriesRequest{RpcHeader: header, PrevLogEntry: 4, Entries: entries}
	}
	for problem, request := range map[string]*pb.AppendEntriesRequest{
		"rpc_header is missing":              {},
		"entries: expected index 5, got 6":   entries(&pb.Log{Index: 6}),
		"entry 5: log type 99 is unknown":    entries(&pb.Log{Index: 5, Type: 99}),
		"entry 6: configuration: failed to ": entries(&pb.Log{Index: 5}, &pb.Log{Index: 6, Type: pb.Log_LOG_CONFIGURATION}),
	} {
		if _, err := peer.AppendEntries(ctx, request); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("expected %q, got %v", problem, err)
		}
		pipeline, err := peer.AppendEntriesPipeline(ctx)
		if err == nil {
			err = pipeline.Send(request)
		}
		if err == nil {
			_, err = pipeline.Recv()
		}
		if err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("in a pipeline: expected %q, got %v", problem, err)
		}
	}
	for problem, request := range map[string]*pb.InstallSnapshotRequest{
		"without members":                       {RpcHeader: header, SnapshotVersion: 1},
		"without a version or readable members": {RpcHeader: header, Configuration: []byte{0xc1}},
	} {
		snapshot, err := peer.InstallSnapshot(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_ = snapshot.Send(request)
		if _, err := snapshot.CloseAndRecv(); err == nil || !strings.Contains(err.Error(), "configuration: ") {
			t.Errorf("a snapshot %s: %v", problem, err)
		}
	}
}

func TestOnlyTheFirstMessageOfASnapshotHasAHeader(t *testing.T) {
	got := make(chan string, 1)
	peer := connectPeer(t, func(request raft.RPC) {
		data, err := io.ReadAll(request.Reader)
		got <- string(data)
		request.Respond(&raft.InstallSnapshotResponse{Success: err == nil}, nil)
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	snapshot, err := peer.InstallSnapshot(ctx)
	if err != nil {
		t.Fatal(err)
	}
	members := raft.EncodeConfiguration(raft.Configuration{})
	first := &pb.InstallSnapshotRequest{RpcHeader: &pb.RPCHeader{}, SnapshotVersion: 1, Configuration: members}
	for _, message := range []*pb.InstallSnapshotRequest{first, {Data: []byte("state")}} {
		if err := snapshot.Send(message); err != nil {
			t.Fatal(err)
		}
	}
	if response, err := snapshot.CloseAndRecv(); err != nil || !response.Success || <-got != "state" {
		t.Errorf("%v, %v", response, err)
	}
}
