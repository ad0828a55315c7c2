package main

import (
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"time"
)

// The rule is that of the node's admission/memory_limit.py, which has the reasons.
const (
	memoryPoll  = 50 * time.Millisecond
	pollsToShed = 10
)

// memoryLimit keeps both halves of a node together within a limit, by ending connections of clients.
type memoryLimit struct {
	port             *limitedListener
	limit, threshold int64
	resident         func() int64
}

func newMemoryLimit(port *limitedListener, limit int64) *memoryLimit {
	return &memoryLimit{port, limit, limit, func() int64 { return residentBytes(os.Getpid()) + residentBytes(os.Getppid()) }}
}

// residentBytes is 0 where the system does not tell.
func residentBytes(process int) int64 {
	var size, pages int64
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", process))
	_, _ = fmt.Sscan(string(text), &size, &pages)
	return pages * int64(os.Getpagesize())
}

func (m *memoryLimit) enforce() {
	for range time.Tick(memoryPoll) {
		m.check()
	}
}

func (m *memoryLimit) check() {
	used := m.resident()
	isOver := used > m.threshold
	if isOver {
		if m.shed(m.port.ofHeaviestClient) || m.shed(m.port.ofClients) {
			return
		}
		used = m.resident()
	}
	aboveUsed := max(m.limit, used+m.limit/16)
	m.threshold = min(m.threshold, aboveUsed)
	if isOver {
		m.threshold = aboveUsed
		log.Printf("the node needs %d MiB for itself, and the limit is %d: raise --memory", used>>20, m.limit>>20)
	}
}

// shed ends the chosen connections, also when they come back, and returns whether that has freed enough.
func (m *memoryLimit) shed(choose func() []*countedConnection) bool {
	for range pollsToShed {
		debug.FreeOSMemory()
		used := m.resident()
		if used <= m.threshold {
			return true
		}
		chosen := choose()
		for _, each := range chosen {
			_ = each.Close()
		}
		if len(chosen) > 0 {
			log.Printf("ended %d connections, one of them of %s: the node has %d MiB, and the limit is %d (--memory)",
				len(chosen), chosen[0].client(), used>>20, m.limit>>20)
		}
		time.Sleep(memoryPoll)
	}
	return false
}

// ofClients are the connections that are not those of nodes.
func (l *limitedListener) ofClients() []*countedConnection {
	return slices.DeleteFunc(l.connections(), func(c *countedConnection) bool { return c.rank.Load() == nodeRank })
}

// ofHeaviestClient are those of the client that has the most connections and calls.
func (l *limitedListener) ofHeaviestClient() []*countedConnection {
	all, weights, heaviest := l.ofClients(), map[string]int64{}, ""
	for _, each := range all {
		client := each.client()
		if weights[client] += 1 + each.calls.Load(); weights[client] > weights[heaviest] {
			heaviest = client
		}
	}
	return slices.DeleteFunc(all, func(c *countedConnection) bool { return c.client() != heaviest })
}
