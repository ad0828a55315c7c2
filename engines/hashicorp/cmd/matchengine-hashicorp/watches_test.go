package main

import (
	"net"
	"slices"
	"testing"
)

func listen(t *testing.T, peers ...string) *limitedListener {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	return limitConnections(socket, 100, func() []string { return peers })
}

// accept connects from each of the hosts, and returns the first connection that the port takes.
func accept(t *testing.T, port *limitedListener, hosts ...string) *countedConnection {
	for _, host := range hosts {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}}
		client, err := dialer.Dial("tcp", port.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Close() })
	}
	accepted, err := port.Accept()
	if err != nil {
		t.Fatal(err)
	}
	return accepted.(*countedConnection)
}

func isOpen(c *countedConnection) bool {
	return slices.Contains(c.listener.connections(), c)
}

func TestAHostThatFloodsIsHeldUnlessAPeerIsThere(t *testing.T) {
	port := listen(t, "127.0.0.3:50051")
	for !port.held.has("127.0.0.2") {
		for _, host := range []string{"127.0.0.3", "127.0.0.2"} {
			port.held.count(host, wasteEvery)
		}
	}
	port.held.hold("127.0.0.3", port.held.hosts["127.0.0.3"])
	if host := accept(t, port, "127.0.0.2", "127.0.0.3", "127.0.0.4").host; host != "127.0.0.3" {
		t.Errorf("accepted %s", host)
	}
}

func TestOnlyConnectionsWithoutACallCountAgainstTheirHost(t *testing.T) {
	port := listen(t)
	used := accept(t, port, "127.0.0.2")
	used.hasCalled.Store(true)
	_, _ = used.Close(), accept(t, port, "127.0.0.3").Close()
	if len(port.held.hosts) != 1 || port.held.hosts["127.0.0.3"] == nil {
		t.Errorf("counted %v", port.held.hosts)
	}
}

func TestAConnectionThatGivesUpItsCallsAllTheTimeEnds(t *testing.T) {
	connection := accept(t, listen(t), "127.0.0.2")
	count := 0
	for ; isOpen(connection) && count < 100_000; count++ {
		connection.giveUp()
	}
	if isOpen(connection) || count < 200 {
		t.Errorf("open: %v after %d calls", isOpen(connection), count)
	}
}

// The estimate of the connection that holds the memory is small, and that of a peer large.
func TestMemoryIsFreedWhateverTheEstimatesSay(t *testing.T) {
	port := listen(t)
	trader, hidden, peer := accept(t, port, "127.0.0.2"), accept(t, port, "127.0.0.3"), accept(t, port, "127.0.0.4")
	hidden.received.Store(8 << 20)
	peer.received.Store(1 << 40)
	peer.rank.Store(nodeRank)
	watch := newMemoryWatch(port, 64<<20)
	watch.resident = func() int64 { return map[bool]int64{true: 100 << 20, false: 50 << 20}[isOpen(hidden)] }
	watch.makeRoom(100 << 20)
	if isOpen(hidden) || !isOpen(trader) || !isOpen(peer) || watch.bound != watch.most {
		t.Errorf("open: %v, bound: %d", port.connections(), watch.bound)
	}
}
