package main

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	transport "github.com/Jille/raft-grpc-transport"
	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// agreeingPeer accepts every append under its id.
type agreeingPeer struct {
	pb.UnimplementedRaftTransportServer
	id string
}

func (p agreeingPeer) AppendEntries(context.Context, *pb.AppendEntriesRequest) (*pb.AppendEntriesResponse, error) {
	return &pb.AppendEntriesResponse{RpcHeader: &pb.RPCHeader{Id: []byte(p.id)}, Success: true}, nil
}

func serveAgreeingPeer(t *testing.T, id string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(refuseOwnCalls(id))
	pb.RegisterRaftTransportServer(server, agreeingPeer{id: id})
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

// Node a calls c, whose former IP address belongs to another member or to a itself.
func TestANameIsLookedUpAgainWhenTheWrongMemberAnswers(t *testing.T) {
	for wrong, reason := range map[string]string{"b": `"b" has answered at the address of "c"`, "a": "as this node does"} {
		t.Run(wrong, func(t *testing.T) {
			t.Parallel()
			config, store := raft.DefaultConfig(), raft.NewInmemStore()
			config.LocalID, config.LogLevel = "a", "off"
			_, unconnected := raft.NewInmemTransport("a.test:1")
			r, err := raft.NewRaft(config, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), unconnected)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Shutdown()
			members := []raft.Server{{ID: "a", Address: "a.test:1"}, {ID: "c", Address: "c.test:1"}}
			if err := r.BootstrapCluster(raft.Configuration{Servers: members}).Error(); err != nil {
				t.Fatal(err)
			}

			var resolved atomic.Value
			resolved.Store(serveAgreeingPeer(t, wrong))
			check := newPeerCheck()
			check.raft.Store(r)
			check.dial = func(ctx context.Context, _ string) (net.Conn, error) { return dialPeer(ctx, resolved.Load().(string)) }
			peers := transport.New("a.test:1", append(check.dialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials())))
			defer peers.Close()
			send := func() error {
				request := &raft.AppendEntriesRequest{ID: []byte("a")}
				return peers.Transport().AppendEntries("c", "c.test:1", request, &raft.AppendEntriesResponse{})
			}

			if err := send(); err == nil || !strings.Contains(err.Error(), reason) {
				t.Fatalf("the call to the wrong member has ended with %v", err)
			}
			resolved.Store(serveAgreeingPeer(t, "c"))
			for deadline := time.Now().Add(30 * time.Second); send() != nil; time.Sleep(20 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("c is not found at its new IP address")
				}
			}
		})
	}
}

// The server has accepted the connection, and its part of the handshake is still on its way.
func TestCallsThatReachNobodyDoNotEndANewConnection(t *testing.T) {
	peer, err := grpc.NewClient("passthrough:///c", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	conn, _ := net.Pipe()
	check := newPeerCheck()
	check.links[peer.Target()] = &link{conn: conn}
	failAtOnce := func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
		return status.Error(codes.Unavailable, "the last attempt to connect has failed")
	}
	_ = check.call(t.Context(), "", nil, nil, peer, failAtOnce)
	if !check.links[peer.Target()].failingSince.IsZero() {
		t.Error("the connection counts as failing")
	}
}
