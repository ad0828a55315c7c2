package main

import (
	"log"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// A host or a connection may do something useless once in this time, and may be so far ahead of that.
	wasteEvery = 10 * time.Millisecond
	wasteAhead = 2 * time.Second
	holdTime   = 10 * time.Second
	mostHosts  = 8192
)

// waste is the time at which a source will have kept to its rate, if it does nothing more.
type waste time.Time

// add counts what took a part of the rate, and returns whether the source floods the node.
func (w *waste) add(cost time.Duration) bool {
	ahead := max(time.Until(time.Time(*w)), 0) + cost
	*w = waste(time.Now().Add(min(ahead, wasteAhead)))
	return ahead > wasteAhead
}

// heldHosts are those whose new connections end at once, before their handshake.  The host of a peer is never among
// them, because an election needs new connections.
type heldHosts struct {
	// peers returns the addresses of the other members.
	peers func() []string
	mutex sync.Mutex
	hosts map[string]*hostRecord
}

type hostRecord struct {
	waste waste
	// judgedUntil is the end of the hold, or of the time for which the host is known as that of a peer.
	judgedUntil time.Time
	isHeld      bool
}

func (h *heldHosts) has(host string) bool {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	record := h.hosts[host]
	return record != nil && record.isHeld && time.Now().Before(record.judgedUntil)
}

// count holds a host that wastes the time of the node too often.
func (h *heldHosts) count(host string, cost time.Duration) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	record := h.record(host)
	if record.waste.add(cost) && time.Now().After(record.judgedUntil) {
		record.judgedUntil, record.isHeld = time.Now().Add(holdTime), false
		go h.hold(host, record) // to look up names may take long
	}
}

func (h *heldHosts) record(host string) *hostRecord {
	if len(h.hosts) >= mostHosts {
		maps.DeleteFunc(h.hosts, func(_ string, record *hostRecord) bool { return time.Now().After(record.judgedUntil) })
	}
	record := h.hosts[host]
	if record == nil {
		record = &hostRecord{}
		h.hosts[host] = record
	}
	return record
}

func (h *heldHosts) hold(host string, record *hostRecord) {
	if slices.ContainsFunc(h.peers(), func(address string) bool { return mayConnectFrom(address, net.ParseIP(host)) }) {
		return
	}
	h.mutex.Lock()
	record.isHeld = true
	h.mutex.Unlock()
	log.Printf("takes no new connections of %s for a while: it floods the node", host)
}

// mayConnectFrom says whether connections of the node at an address may come from a host.
func mayConnectFrom(address string, host net.IP) bool {
	name, _, _ := net.SplitHostPort(address)
	found, _ := net.LookupIP(name)
	if slices.ContainsFunc(found, net.IP.IsLoopback) {
		found = append(found, net.IPv4(127, 0, 0, 1), net.IPv6loopback) // wherever the node listens
	}
	return slices.ContainsFunc(found, host.Equal)
}

func peerAddresses(r *raft.Raft, ownID string) (addresses []string) {
	for _, server := range r.GetConfiguration().Configuration().Servers {
		if string(server.ID) != ownID {
			addresses = append(addresses, string(server.Address))
		}
	}
	return addresses
}
