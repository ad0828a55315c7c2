package main

import (
	"bytes"
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	transport "github.com/Jille/raft-grpc-transport"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// follower is a node on real stores whose leader is the test.  Each command, and each entry of a snapshot, is one byte: its term.
type follower struct {
	raft.FSM
	t         *testing.T
	directory string
	kept      *stores
	node      *node
	address   raft.ServerAddress
	leader    raft.Transport
	stop      func()
	term      uint64 // of the leader
	flags     []string
	host      *recordingHost

	lock     sync.Mutex
	state    []byte
	restores int
}

var leaderHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a")}

func (f *follower) Apply(entry *raft.Log) any {
	f.lock.Lock()
	defer f.lock.Unlock()
	f.state = append(f.state, entry.Data...)
	return nil
}

func (f *follower) Restore(source io.ReadCloser) error {
	f.lock.Lock()
	defer f.lock.Unlock()
	state, err := io.ReadAll(source)
	if err != nil || bytes.Contains(state, []byte("!")) {
		return errors.Join(err, errors.New("the state is refused"))
	}
	f.state = state
	f.restores++
	return nil
}

// newFollower owes nothing.
func newFollower(t *testing.T) *follower {
	f := newEmptyNode(t)
	f.owe(noDebt, 1)
	return f
}

func newEmptyNode(t *testing.T, flags ...string) *follower {
	f := &follower{t: t, directory: filepath.Join(t.TempDir(), "raft"), term: 2, flags: flags}
	f.writeNodeFile(`{}`)
	f.start()
	t.Cleanup(func() { f.stop() })
	return f
}

func (f *follower) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *follower) start() {
	f.state, f.restores = nil, 0
	s, err := parse(append([]string{"--raft_id=b", "--bridge=none", "--raft_data_dir=" + f.directory}, f.flags...))
	f.must(err)
	f.kept, err = openWal(f.directory, func(err error) { f.t.Error(err) })
	f.must(err)
	f.host = &recordingHost{t: f.t}
	f.node, err = openNode(s, f, f.host, f.kept, grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.must(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	f.must(err)
	server := grpc.NewServer(peerChecks(s, newClusterIdentity(s), f.node.gate)...)
	f.node.transport.Register(server)
	go server.Serve(listener)
	leader := transport.New("a", []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())})
	f.address, f.leader = raft.ServerAddress(listener.Addr().String()), leader.Transport()
	f.stop = func() {
		server.Stop()
		f.must(errors.Join(leader.Close(), f.node.raft.Shutdown().Error(), f.kept.closer.Close()))
	}
}

func (f *follower) restart() {
	f.stop()
	f.start()
}

// offer sends a snapshot, and says whether it was acknowledged.
func (f *follower) offer(state string) bool {
	var response raft.InstallSnapshotResponse
	err := f.leader.InstallSnapshot("b", f.address, &raft.InstallSnapshotRequest{
		RPCHeader: leaderHeader, SnapshotVersion: 1, Term: f.term, Size: int64(len(state)),
		LastLogIndex: uint64(len(state)), LastLogTerm: lastTerm(state),
		Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}, &response, strings.NewReader(state))
	return err == nil && response.Success
}

func (f *follower) install(state string) {
	f.t.Helper()
	if !f.offer(state) {
		f.t.Fatalf("snapshot %s is refused", state)
	}
}

// extend appends the entries that follow those before, and commits up to an index.
func (f *follower) extend(before, entries string, commit uint64) {
	f.t.Helper()
	if !f.accepts(before, entries, commit) {
		f.t.Fatalf("entries %q behind %q are refused", entries, before)
	}
}

func (f *follower) accepts(before, entries string, commit uint64) bool {
	request := &raft.AppendEntriesRequest{
		RPCHeader: leaderHeader, Term: f.term, LeaderCommitIndex: commit,
		PrevLogEntry: uint64(len(before)), PrevLogTerm: lastTerm(before),
	}
	for at, term := range []byte(entries) {
		entry := &raft.Log{Index: uint64(len(before) + at + 1), Term: uint64(term - '0'), Data: []byte{term}}
		request.Entries = append(request.Entries, entry)
	}
	var response raft.AppendEntriesResponse
	return f.leader.AppendEntries("b", f.address, request, &response) == nil && response.Success
}

func lastTerm(entries string) uint64 {
	if entries == "" {
		return 0
	}
	return uint64(entries[len(entries)-1] - '0')
}

// reaches commits all these entries, and waits until they are the state.
func (f *follower) reaches(state string, restores int) {
	f.t.Helper()
	f.extend(state, "", uint64(len(state)))
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(time.Millisecond) {
		f.lock.Lock()
		got, restored := string(f.state), f.restores
		f.lock.Unlock()
		if len(got) >= len(state) || time.Now().After(deadline) {
			if got != state || restored != restores {
				f.t.Fatalf("expected %s after %d restores, got %s after %d", state, restores, got, restored)
			}
			return
		}
	}
}

func TestALateSnapshotLeavesLogAndStateAlone(t *testing.T) {
	for _, late := range []string{"11", "111", "1112"} {
		for _, commit := range []uint64{0, 5} {
			f := newFollower(t)
			f.install("111")
			f.extend("111", "22", commit)
			f.install(late)
			f.extend("11122", "2", 0)
			if first, _ := f.kept.logs.FirstIndex(); first != 4 {
				t.Fatalf("after snapshot %s the log begins at %d", late, first)
			}
			f.reaches("111222", 1)
			f.restart()
			f.reaches("111222", 1)
		}
	}
}

func TestSnapshotsInFlightTogetherAreInstalledOnce(t *testing.T) {
	f := newFollower(t)
	answers := make(chan bool)
	for range 3 {
		go func() { answers <- f.offer("111") }()
	}
	first := <-answers
	f.extend("111", "22", 0)
	if slices.Contains([]bool{first, <-answers, <-answers}, false) {
		t.Fatal("a snapshot is refused")
	}
	f.reaches("11122", 1)
}

// A leader repeats entries whose acknowledgement it has missed.
func TestEntriesAroundASnapshotMayBeRepeated(t *testing.T) {
	f := newFollower(t)
	f.install("111")
	f.extend("111", "11", 0)
	f.extend("111", "", 5) // vouches for neither of the two
	f.extend("111", "12", 0)
	f.extend("1", "1", 0)
	f.extend("", "111122", 0)
	f.reaches("111122", 1)
}

func TestASnapshotReplacesALogThatConflicts(t *testing.T) {
	for _, log := range []string{"11", "111", "111111"} {
		f := newFollower(t)
		f.extend("", log, 1)
		f.install("122")
		f.install("122")
		f.extend("122", "", 4)
		f.extend("122", "2", 0)
		f.reaches("1222", 1)
		f.restart()
		f.reaches("1222", 1)
	}
}

func TestTheTermOfASnapshotThatIsNotNeededCounts(t *testing.T) {
	f := newFollower(t)
	f.install("111")
	f.term = 4
	f.install("111")
	f.term = 3
	if f.offer("111") || f.node.raft.CurrentTerm() != 4 {
		t.Fatalf("a deposed leader is followed in term %d", f.node.raft.CurrentTerm())
	}
}

func TestASnapshotThatWasNotRestoredIsInstalledAgain(t *testing.T) {
	f := newFollower(t)
	if f.offer("!11") {
		t.Fatal("a state that was refused is acknowledged")
	}
	f.install("111")
	f.reaches("111", 1)
}

func TestAnInstallationThatWasCutShortIsFinished(t *testing.T) {
	for log, first := range map[string]uint64{"1": 4, "11111": 4, "122": 1} {
		f := newFollower(t)
		f.extend("", log, 0)
		sink, err := f.kept.snapshots.Create(1, 3, 2, raft.Configuration{}, 0, f.leader)
		f.must(err)
		_, err = io.WriteString(sink, "122")
		f.must(errors.Join(err, sink.Close()))
		f.restart()
		f.install("122")
		f.extend("122", "2", 0)
		f.reaches("1222", 1)
		if got, _ := f.kept.logs.FirstIndex(); got != first {
			t.Errorf("log %s begins at %d, not %d", log, got, first)
		}
	}
}
