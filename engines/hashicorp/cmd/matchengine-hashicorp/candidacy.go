package main

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// never is a timeout that Raft can still double.
const never = 100 * 365 * 24 * time.Hour

// candidacy keeps Raft from standing for election, by timeouts that never end.  To drop its requests for votes would not
// do: a log that is caught up in part may list the node as the only voter, which asks nobody.
type candidacy struct {
	raft *raft.Raft
	// call hands a request to Raft, and waits for the response.
	call func(*raft.AppendEntriesRequest)

	heartbeatTimeout time.Duration
	electionTimeout  time.Duration
	// firstTimeout is when Raft would have stood first.  Founders keep that time, so they neither wait longer nor all stand
	// at once.
	firstTimeout time.Time

	isSuspended atomic.Bool
	allowing    sync.Once
}

// suspend changes the configuration with which Raft is about to start.
func (c *candidacy) suspend(config *raft.Config) {
	c.heartbeatTimeout = config.HeartbeatTimeout
	c.electionTimeout = config.ElectionTimeout
	c.firstTimeout = time.Now().Add(c.heartbeatTimeout + rand.N(c.heartbeatTimeout))
	c.isSuspended.Store(true)
	config.HeartbeatTimeout = never
	config.ElectionTimeout = never
}

// allowInTime lets Raft stand when its timeout ends.
func (c *candidacy) allowInTime() {
	time.AfterFunc(time.Until(c.firstTimeout), c.allow)
}

// allow gives Raft its timeouts back.  It then stands at once, unless it has heard of a leader lately.
func (c *candidacy) allow() {
	c.allowing.Do(func() {
		if !c.isSuspended.Swap(false) {
			return
		}
		config := c.raft.ReloadableConfig()
		config.HeartbeatTimeout = c.heartbeatTimeout
		config.ElectionTimeout = c.electionTimeout
		if err := c.raft.ReloadConfig(config); err != nil {
			panic(err) // openNode has validated these timeouts
		}
	})
}

// forgetSilentLeaders does the other job of the heartbeat timeout: Raft refuses all votes while it knows a leader.
func (c *candidacy) forgetSilentLeaders() {
	for c.isSuspended.Load() && c.raft.State() != raft.Shutdown {
		leader, _ := c.raft.LeaderWithID()
		if leader != "" && time.Since(c.raft.LastContact()) >= c.heartbeatTimeout {
			c.followNobody(c.raft.CurrentTerm())
		}
		time.Sleep(c.heartbeatTimeout / 10)
	}
}

// enter raises Raft's term.
func (c *candidacy) enter(term uint64) {
	if term > c.raft.CurrentTerm() {
		c.followNobody(term)
	}
}

// followNobody sends an empty append without a sender.  Raft has no other way to set its term, or to clear its leader.
func (c *candidacy) followNobody(term uint64) {
	c.call(&raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, Term: term})
}
