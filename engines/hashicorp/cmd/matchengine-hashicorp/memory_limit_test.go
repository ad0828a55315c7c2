package main

import (
	"net"
	"slices"
	"testing"
)

// accept returns the port's end of a new connection from a host.
func accept(t *testing.T, port *limitedListener, host string, calls int64) *countedConnection {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}}
	client, err := dialer.Dial("tcp", port.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	accepted, err := port.Accept()
	if err != nil {
		t.Fatal(err)
	}
	accepted.(*countedConnection).calls.Store(calls)
	return accepted.(*countedConnection)
}

func TestTheClientWithTheMostCallsGoesFirstThenAllButNeverAPeer(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	port := limitConnections(socket, 100)
	isOpen := func(c *countedConnection) bool { return slices.Contains(port.connections(), c) }
	trader, greedy, peer := accept(t, port, "127.0.0.2", 1), accept(t, port, "127.0.0.3", 50), accept(t, port, "127.0.0.4", 99)
	peer.rank.Store(nodeRank)
	memory := newMemoryLimit(port, 64<<20)
	memory.resident = func() int64 { return map[bool]int64{true: 100 << 20, false: 50 << 20}[isOpen(greedy)] }
	memory.check()
	if isOpen(greedy) || !isOpen(trader) || memory.threshold != 64<<20 {
		t.Errorf("open: %v, threshold: %d", port.connections(), memory.threshold)
	}
	memory.resident = func() int64 { return 100 << 20 }
	memory.check()
	if isOpen(trader) || !isOpen(peer) || memory.threshold != 104<<20 {
		t.Errorf("with a large state, open: %v, threshold: %d", port.connections(), memory.threshold)
	}
}
