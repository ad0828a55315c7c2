package main

import (
	"cmp"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"slices"
	"time"
)

// The rule is that of runtime/memory_watch.py, which has the reasons for these numbers.
const (
	fastestFill  = 2 << 30 // bytes a second
	shortestLook = 20 * time.Millisecond
	longestLook  = time.Second
	looksPerStep = 10
	marginPart   = 16
	// What a connection or a call takes by itself, and what a call holds at most in both halves of the node.
	ownBytes      = 64 << 10
	mostCallBytes = 4 * window
)

// keptParts are the parts of the limit that all connections together may keep, in one step after the other.
var keptParts = []float64{1.0 / 4, 1.0 / 32, 1.0 / 256, 0}

// memoryWatch keeps both halves of a node together within a limit, by ending connections of clients.  Estimates only
// choose which end first.  The bound rises above the limit only when no client has a connection left.
type memoryWatch struct {
	port        *limitedListener
	most, bound int64
	resident    func() int64
}

func newMemoryWatch(port *limitedListener, most int64) *memoryWatch {
	return &memoryWatch{port, most, most, func() int64 { return residentBytes(os.Getpid()) + residentBytes(os.Getppid()) }}
}

// residentBytes is 0 where the system does not tell.
func residentBytes(process int) int64 {
	var size, pages int64
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", process))
	_, _ = fmt.Sscan(string(text), &size, &pages)
	return pages * int64(os.Getpagesize())
}

func (w *memoryWatch) keep() {
	for {
		used := w.resident()
		w.bound = max(w.most, min(w.bound, used+w.most/marginPart))
		if used > w.bound {
			w.makeRoom(used)
		}
		untilFull := time.Duration(float64(w.bound-used) / fastestFill * float64(time.Second))
		time.Sleep(min(max(untilFull, shortestLook), longestLook))
	}
}

func (w *memoryWatch) makeRoom(used int64) {
	least, margin := used, w.most/marginPart
	for _, part := range keptParts {
		atFirst := used
		for range looksPerStep {
			debug.FreeOSMemory()
			if used = w.resident(); used <= w.bound {
				return
			}
			least = min(least, used)
			w.endHeaviest(int64(part*float64(w.most)), used)
			if part > 0 && used > atFirst+margin {
				break
			}
			time.Sleep(shortestLook)
		}
	}
	w.bound = least + margin
	log.Printf("the node needs %d MiB for itself, and the limit is %d: raise --memory", least>>20, w.most>>20)
}

func (w *memoryWatch) endHeaviest(allowed, used int64) {
	ended := heaviest(w.port.holders(), allowed)
	for _, each := range ended {
		_ = each.connection.Close()
	}
	if len(ended) > 0 {
		log.Printf("ended %d connections that hold the most memory, one of them of %s: the node has %d MiB, "+
			"and the limit is %d (--memory)", len(ended), ended[len(ended)-1].client, used>>20, w.most>>20)
	}
}

// holder is a connection of a client, which is a certificate or a host.  The node holds about size bytes for it.
type holder struct {
	connection *countedConnection
	client     string
	size       int64
	// withSmaller also has the sizes of the smaller connections of this client.
	withSmaller int64
}

// holders are the connections that are not those of nodes.
func (l *limitedListener) holders() (found []holder) {
	for _, each := range l.connections() {
		if each.rank.Load() < nodeRank {
			calls := each.calls.Load() + 1
			size := calls*ownBytes + min(each.received.Load()+each.passed.Load(), calls*mostCallBytes)
			found = append(found, holder{connection: each, client: each.client(), size: size})
		}
	}
	return found
}

// heaviest are those that have to end so that the others hold what is allowed.  All clients keep an equal part.
func heaviest(holders []holder, allowed int64) []holder {
	slices.SortFunc(holders, func(a, b holder) int { return cmp.Compare(a.size, b.size) })
	ofClient := map[string]int64{}
	for i, each := range holders {
		ofClient[each.client] += each.size
		holders[i].withSmaller = ofClient[each.client]
	}
	slices.SortFunc(holders, func(a, b holder) int { return cmp.Compare(a.withSmaller, b.withSmaller) })
	for i, each := range holders {
		if allowed -= each.size; allowed < 0 {
			return holders[i:]
		}
	}
	return nil
}
