package main

import (
	"net"
	"slices"
	"strings"
	"testing"

	transport "github.com/Jille/raft-grpc-transport"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// oldHeader is all that Raft up to v1.3.1 says about the sender.
var oldHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// members has no voter but the leader, so the follower stays one however long the test takes.
var members = []raft.Server{
	{Suffrage: raft.Voter, ID: "a", Address: "127.0.0.1:1"},
	{Suffrage: raft.Nonvoter, ID: "b", Address: "127.0.0.1:2"},
}

// installOldSnapshot sends a snapshot as transport v1.1.0 does: without its version.
func (f *follower) installOldSnapshot() {
	f.t.Helper()
	f.must(f.leader.InstallSnapshot("b", f.address, &raft.InstallSnapshotRequest{
		RPCHeader: oldHeader, Leader: []byte(members[0].Address), Term: f.term, Size: 1, LastLogIndex: 1, LastLogTerm: 1,
		Peers:         append([]byte{0x91, 0xab}, members[0].Address...), // the voters' addresses, in MessagePack
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: members}), ConfigurationIndex: 1,
	}, &raft.InstallSnapshotResponse{}, strings.NewReader("1")))
}

func TestASnapshotWithoutAVersionKeepsTheMembers(t *testing.T) {
	f := newFollower(t)
	f.installOldSnapshot()
	if got := f.node.raft.GetConfiguration().Configuration().Servers; !slices.Equal(got, members) {
		t.Errorf("the members are %v", got)
	}
}

func TestALeaderWithoutAnIdIsKnownByItsAddress(t *testing.T) {
	for name, previous := range map[string]uint64{"heartbeat": 0, "append": 1} {
		f := newFollower(t)
		f.installOldSnapshot()
		f.must(f.leader.AppendEntries("b", f.address, &raft.AppendEntriesRequest{
			RPCHeader: oldHeader, Leader: []byte(members[0].Address), Term: f.term, PrevLogEntry: previous, PrevLogTerm: previous,
		}, &raft.AppendEntriesResponse{}))
		if address, id := f.node.raft.LeaderWithID(); id != "a" || address != members[0].Address {
			t.Errorf("after the %s, the leader is %q at %q", name, id, address)
		}
	}
}

func TestOnlyAPeerThatKnowsNoPreVoteGrantsItWithAnError(t *testing.T) {
	for code, isGranted := range map[codes.Code]bool{codes.Unimplemented: true, codes.Unavailable: false} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			return status.Error(code, "no")
		}))
		go server.Serve(listener)
		defer server.Stop()
		manager := transport.New("a", []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())})
		defer manager.Close()
		peers := newInstallGuard(manager.Transport(), nil)

		var response raft.RequestPreVoteResponse
		err = peers.RequestPreVote("b", raft.ServerAddress(listener.Addr().String()), &raft.RequestPreVoteRequest{Term: 7}, &response)
		if response.Granted != isGranted || (err == nil) != isGranted {
			t.Errorf("%v gives %+v, %v", code, response, err)
		}
	}
}
