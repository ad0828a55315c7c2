package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "github.com/Jille/raft-grpc-transport/proto"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

var shortTimeouts = []string{"--heartbeat_timeout=20ms", "--election_timeout=20ms", "--leader_lease_timeout=20ms"}

// manyTimeouts is ten times the longest of the shortTimeouts that Raft draws.
const manyTimeouts = 400 * time.Millisecond

// recordingHost is the other half of a follower.
type recordingHost struct {
	t *testing.T

	lock sync.Mutex
	hostRecord
	mustStop bool
}

type hostRecord struct {
	debt           position
	callers        []caller
	contradictions []string
	vetted         []caller
}

func (h *recordingHost) change(do func()) {
	h.lock.Lock()
	defer h.lock.Unlock()
	do()
}

func (h *recordingHost) seen() (record hostRecord) {
	h.change(func() { record = h.hostRecord })
	return record
}

func (h *recordingHost) debtChanged(owed position) {
	h.change(func() { h.debt = owed })
}

func (h *recordingHost) calledBy(sender caller) {
	h.change(func() { h.callers = append(h.callers, sender) })
}

func (h *recordingHost) contradicted(text string) {
	h.change(func() { h.contradictions = append(h.contradictions, text) })
}

func (h *recordingHost) vetLeader(leader caller) (mayProceed bool) {
	h.change(func() {
		h.vetted = append(h.vetted, leader)
		mayProceed = !h.mustStop
	})
	return mayProceed
}

func (h *recordingHost) fail(err error) {
	h.t.Error(err)
}

func (f *follower) writeNodeFile(content string) {
	f.must(os.WriteFile(settings{dataDir: f.directory}.nodeFile(), []byte(content), 0o600))
}

func (f *follower) owe(owed position, term uint64) {
	f.t.Helper()
	f.must(f.node.gate.debt.owe(owed, term))
}

func (f *follower) until(what string, isReached func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !isReached(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatalf("timed out: %s", what)
		}
	}
}

func (f *follower) comesToOwe(owed position) {
	f.t.Helper()
	f.until(fmt.Sprint("a debt of ", owed), func() bool { return f.host.seen().debt == owed })
}

func (f *follower) heartbeat() error {
	request := &raft.AppendEntriesRequest{RPCHeader: leaderHeader, Term: f.term, Leader: leaderHeader.Addr}
	return f.leader.AppendEntries("b", f.address, request, &raft.AppendEntriesResponse{})
}

func (f *follower) timeoutNow() error {
	return f.leader.TimeoutNow("b", f.address, &raft.TimeoutNowRequest{RPCHeader: leaderHeader}, &raft.TimeoutNowResponse{})
}

var candidateHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("c"), Addr: []byte("c")}

func (f *follower) grantsVote(term uint64, last position) bool {
	f.t.Helper()
	request := &raft.RequestVoteRequest{RPCHeader: candidateHeader, Term: term, LastLogTerm: last.Term, LastLogIndex: last.Index}
	var response raft.RequestVoteResponse
	f.must(f.leader.RequestVote("b", f.address, request, &response))
	return response.Granted
}

func (f *follower) grantsPreVote(term uint64, last position) bool {
	f.t.Helper()
	request := &raft.RequestPreVoteRequest{RPCHeader: candidateHeader, Term: term, LastLogTerm: last.Term, LastLogIndex: last.Index}
	var response raft.RequestPreVoteResponse
	f.must(f.leader.(raft.WithPreVote).RequestPreVote("b", f.address, request, &response))
	return response.Granted
}

var onlyVoter = raft.Configuration{Servers: []raft.Server{{ID: "b", Address: "127.0.0.1:2"}}}

// receiveOwnFounding sends the first entry of a cluster that this node has founded alone.
func (f *follower) receiveOwnFounding() {
	first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(onlyVoter)}
	request := &raft.AppendEntriesRequest{RPCHeader: leaderHeader, Term: f.term, Entries: []*raft.Log{first}}
	f.must(f.leader.AppendEntries("b", f.address, request, &raft.AppendEntriesResponse{}))
}

// whileStopped runs an operation on the files.
func (f *follower) whileStopped(request filesRequest) {
	f.stop()
	kept, err := openWal(f.directory, func(err error) { f.t.Error(err) })
	f.must(err)
	f.must(errors.Join(request.perform(kept, nil, nil), kept.closer.Close()))
	f.start()
}

func (f *follower) staysFollower(term uint64) {
	f.t.Helper()
	time.Sleep(manyTimeouts)
	if r := f.node.raft; r.State() != raft.Follower || r.CurrentTerm() != term {
		f.t.Fatalf("the node is a %v in term %d", r.State(), r.CurrentTerm())
	}
}

func (f *follower) comesToLead() {
	f.t.Helper()
	f.until("the node leads", func() bool { return f.node.raft.State() == raft.Leader })
}

// --- debts -----------------------------------------------------------------------------------

func TestNoRequestReachesANodeThatHasNotAsked(t *testing.T) {
	f := newEmptyNode(t, shortTimeouts...)
	if f.heartbeat() == nil || f.timeoutNow() == nil || f.accepts("", "1", 0) || f.offer("1") {
		t.Error("a request is accepted")
	}
	if term := f.node.raft.CurrentTerm(); term != 0 {
		t.Errorf("Raft has heard of term %d", term)
	}
	f.restart()
	f.comesToOwe(unknownDebt)
}

func TestARequestWaitsUntilTheDebtIsKnown(t *testing.T) {
	f := newEmptyNode(t, "--election_timeout=1m")
	accepted := make(chan bool)
	go func() { accepted <- f.accepts("", "12", 0) }()
	f.until("the caller is reported", func() bool { return slices.Contains(f.host.seen().callers, caller{"a", "a"}) })
	f.owe(position{2, 2}, 2)
	if !<-accepted {
		t.Fatal("the entries are refused")
	}
	f.comesToOwe(noDebt)
}

func TestACallerIsReportedAtOnceAndThenRarely(t *testing.T) {
	var reported []caller
	c := &callers{onCall: func(sender caller) { reported = append(reported, sender) }}
	leader := &pb.AppendEntriesRequest{RpcHeader: &pb.RPCHeader{Id: []byte("a"), Addr: []byte("a:1")}}
	c.report(leader)
	c.report(leader)
	c.report(&pb.RequestVoteRequest{Candidate: []byte("old:1")})
	c.report(&pb.TimeoutNowRequest{})
	c.since = c.since.Add(-reportEvery)
	c.report(leader)
	if !slices.Equal(reported, []caller{{"a", "a:1"}, {"", "old:1"}, {"a", "a:1"}}) {
		t.Errorf("reported: %v", reported)
	}
}

func TestANodeInDebtVotesOnlyForWhoReachesIt(t *testing.T) {
	owed := position{3, 5}
	for _, mustRestart := range []bool{false, true} {
		f := newEmptyNode(t)
		f.owe(owed, 4)
		if mustRestart {
			f.restart()
		}
		if f.grantsVote(3, owed) || f.grantsVote(4, owed) {
			t.Error("the node votes in a term in which it may have voted")
		}
		for _, last := range []position{{3, 4}, {2, 9}} {
			if f.grantsPreVote(5, last) || f.grantsVote(5, last) {
				t.Errorf("a log that ends at %v gets a vote", last)
			}
		}
		if !f.grantsPreVote(5, owed) || !f.grantsVote(5, owed) || !f.grantsVote(6, position{4, 1}) {
			t.Error("a log that reaches the debt gets no vote")
		}
	}
}

func TestANodeInDebtVotesAfterItsLeaderHasDied(t *testing.T) {
	f := newEmptyNode(t, shortTimeouts...)
	f.owe(position{2, 5}, 2)
	f.extend("", "12", 0)
	f.until("a pre-vote is granted", func() bool { return f.grantsPreVote(3, position{2, 5}) })
}

func TestAFounderDoesNotStandInTheMiddleOfItsCatchUp(t *testing.T) {
	f := newEmptyNode(t, shortTimeouts...)
	f.owe(position{2, 3}, 2)
	f.receiveOwnFounding()
	for range 2 {
		if f.timeoutNow() == nil {
			t.Error("TimeoutNow is accepted")
		}
		f.staysFollower(2)
		f.restart()
		f.comesToOwe(position{2, 3})
	}
	f.extend("1", "22", 0)
	f.comesToLead()
}

func TestASoleFounderStandsOnlyAfterItHasAsked(t *testing.T) {
	f := newEmptyNode(t, shortTimeouts...)
	f.whileStopped(filesRequest{Operation: "bootstrap", Configuration: onlyVoter})
	f.staysFollower(1)
	f.owe(position{1, 1}, 1)
	f.comesToLead()
}

func TestANewNodeThatIsToldToLeadHasItsTimeouts(t *testing.T) {
	f := newEmptyNode(t, "--heartbeat_timeout=1m", "--election_timeout=1m")
	f.owe(position{1, 1}, 2)
	f.receiveOwnFounding()
	f.must(f.timeoutNow())
	f.comesToLead()
	if timeout := f.node.raft.ReloadableConfig().HeartbeatTimeout; timeout != time.Minute {
		t.Errorf("the heartbeat timeout is %v", timeout)
	}
}

func TestADebtOnlyFalls(t *testing.T) {
	f := newEmptyNode(t)
	f.owe(position{2, 5}, 2)
	f.extend("", "12", 0)
	f.owe(position{2, 4}, 7)
	f.owe(position{2, 6}, 7)
	f.restart()
	f.comesToOwe(position{2, 4})
	if term := f.node.raft.CurrentTerm(); term != 2 {
		t.Errorf("the term is %d", term)
	}
	f.owe(position{2, 2}, 7)
	f.comesToOwe(noDebt)
}

func TestASnapshotPaysADebt(t *testing.T) {
	f := newEmptyNode(t)
	f.owe(position{2, 3}, 2)
	f.install("122")
	f.comesToOwe(noDebt)
}

func TestARecoveryEndsADebt(t *testing.T) {
	f := newEmptyNode(t)
	f.owe(position{2, 5}, 2)
	f.install("12")
	f.whileStopped(filesRequest{Operation: "finish-recovery", Last: 2})
	f.comesToOwe(noDebt)
}

func TestACrashBetweenTheWritesOfADebtLeavesTheVoteSpent(t *testing.T) {
	f := newEmptyNode(t)
	f.owe(position{2, 5}, 3)
	f.must(f.kept.stable.StableStore.Set([]byte(vote), nil))
	f.restart()
	if f.grantsVote(3, position{2, 5}) {
		t.Error("the node votes in term 3")
	}
}

func TestACrashBeforeTheEndOfADebtIsStoredEndsIt(t *testing.T) {
	f := newFollower(t)
	f.extend("", "12", 0)
	f.must(f.kept.stable.changeDebt(&position{2, 2}))
	f.restart()
	f.comesToOwe(noDebt)
}

func TestAReleaseWithoutDebtsReadsTheTermOnlyAfterTheDebt(t *testing.T) {
	f := newEmptyNode(t)
	f.owe(position{2, 2}, 2)
	plain := f.kept.stable.StableStore
	if _, err := plain.GetUint64([]byte(currentTerm)); err == nil {
		t.Error("the term can be read during the debt")
	}
	f.extend("", "12", 0)
	f.comesToOwe(noDebt)
	if term, err := plain.GetUint64([]byte(currentTerm)); term != 2 || err != nil {
		t.Errorf("term %d, %v", term, err)
	}
}

// --- the lone founder ------------------------------------------------------------------------

func TestALoneFounderRefusesAndReportsItsOldCluster(t *testing.T) {
	f := newFollower(t)
	f.writeNodeFile(`{"cluster_id": "new", "lone_founder": true}`)
	f.restart()
	conn, err := grpc.NewClient(string(f.address), grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.must(err)
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(t.Context(), clusterKey, "old")
	request := &pb.RequestVoteRequest{RpcHeader: &pb.RPCHeader{Id: []byte("c"), Addr: []byte("c")}, Term: 5}
	_, err = pb.NewRaftTransportClient(conn).RequestVote(ctx, request)
	if err == nil || f.offer("1") || f.heartbeat() == nil || f.node.raft.CurrentTerm() != 1 {
		t.Error("a request has reached Raft")
	}
	if got := f.host.seen().callers; len(got) < 2 || !slices.Equal(got[:2], []caller{{"c", "c"}, {"a", "a"}}) {
		t.Errorf("reported: %v", got)
	}
	f.writeNodeFile(`{"cluster_id": "new"}`)
	f.must(f.heartbeat())
}

// --- applied entries -------------------------------------------------------------------------

func (f *follower) isContradicted(isAccepted bool, expected string) {
	f.t.Helper()
	texts := f.host.seen().contradictions
	if isAccepted || len(texts) == 0 || !strings.Contains(texts[len(texts)-1], expected) {
		f.t.Fatalf("accepted: %v; expected %q, got %q", isAccepted, expected, texts)
	}
}

func TestALeaderDoesNotReplaceWhatIsApplied(t *testing.T) {
	f := newFollower(t)
	f.extend("", "1222", 0)
	f.reaches("122", 0)
	f.term = 3
	f.isContradicted(f.accepts("12", "3", 0), "leader a of term 3 has an entry of term 3 at index 3, where this node has applied one of term 2")
	f.isContradicted(f.accepts("11", "", 0), "term 1 at index 2")
	f.isContradicted(f.offer("13"), "term 3 at index 2")
	f.extend("1", "223", 0)
	f.reaches("1223", 0)
}

func TestCompactedEntriesAreDefendedToo(t *testing.T) {
	f := newFollower(t)
	f.install("122")
	f.term = 3
	f.isContradicted(f.accepts("1", "3", 0), "term 3 at index 2, where this node has applied one of term 2 or lower")
	f.isContradicted(f.accepts("11", "1", 0), "term 1 at index 3")
}

func TestADeposedLeaderContradictsNothing(t *testing.T) {
	f := newFollower(t)
	f.extend("", "122", 3)
	f.term = 1
	if f.accepts("1", "1", 0) || f.offer("1111") {
		t.Error("a deposed leader is followed")
	}
	if seen := f.host.seen(); len(seen.contradictions)+len(seen.vetted) > 0 {
		t.Errorf("the other half has heard of it: %+v", seen)
	}
}

func TestAHintCountsOnlyIfTheLogHoldsIt(t *testing.T) {
	for hint, counts := range map[position]bool{{2, 3}: true, {1, 3}: false, {2, 4}: false} {
		f := newFollower(t)
		f.extend("", "122", 0)
		f.flags = []string{fmt.Sprint("--applied_term=", hint.Term), fmt.Sprint("--applied_index=", hint.Index)}
		f.restart()
		f.term = 3
		if isAccepted := f.accepts("12", "3", 0); isAccepted == counts {
			t.Errorf("with the hint %v, accepted: %v", hint, isAccepted)
		}
	}
}

func TestASnapshotWaitsForTheVettingOfItsLeader(t *testing.T) {
	f := newFollower(t)
	f.host.change(func() { f.host.mustStop = true })
	if f.offer("122") || f.kept.snapshots.newestIndex() != 0 {
		t.Error("the snapshot is installed")
	}
	if got := f.host.seen().vetted; !slices.Equal(got, []caller{{"a", "a"}}) {
		t.Errorf("vetted: %v", got)
	}
}
