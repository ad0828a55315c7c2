package main

import (
	"context"
	"log"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
)

// countedConnection is one of a limitedListener, with what the watches need to know.
type countedConnection struct {
	net.Conn
	listener *limitedListener
	host     string
	began    time.Time
	rank     atomic.Int64
	identity atomic.Pointer[string]
	// received counts bytes on the wire, and passed those of forwarded messages, which may have been compressed.
	received, passed atomic.Int64
	// calls are those that are being forwarded.
	calls     atomic.Int64
	hasCalled atomic.Bool
	mutex     sync.Mutex
	givenUp   waste
}

// remoteEnd is the address of a caller.  gRPC shows a call nothing else of its connection.
type remoteEnd struct {
	net.Addr
	connection *countedConnection
}

// RemoteAddr implements net.Conn.
func (c *countedConnection) RemoteAddr() net.Addr {
	return remoteEnd{c.Conn.RemoteAddr(), c}
}

// connectionOf returns the connection of a call.
func connectionOf(ctx context.Context) *countedConnection {
	caller, _ := peer.FromContext(ctx)
	return caller.Addr.(remoteEnd).connection
}

// client is the identity in the certificate, or the host without one.
func (c *countedConnection) client() string {
	if identity := c.identity.Load(); identity != nil {
		return *identity
	}
	return c.host
}

// Read implements net.Conn.
func (c *countedConnection) Read(data []byte) (int, error) {
	count, err := c.Conn.Read(data)
	c.received.Add(int64(count))
	return count, err
}

// Close implements net.Conn.
func (c *countedConnection) Close() error {
	if c.forget() && !c.hasCalled.Load() {
		c.listener.held.count(c.host, wasteEvery)
	}
	return c.Conn.Close()
}

// forget returns whether the connection was still open.
func (c *countedConnection) forget() bool {
	_, wasOpen := c.listener.open.LoadAndDelete(c)
	if wasOpen {
		c.listener.count.Add(-1)
	}
	return wasOpen
}

// giveUp counts a call that its client has ended at once, and ends the connection if that is a flood.
func (c *countedConnection) giveUp() {
	c.mutex.Lock()
	isFlood := c.givenUp.add(wasteEvery)
	c.mutex.Unlock()
	if isFlood && c.rank.Load() < nodeRank && c.forget() {
		_ = c.Conn.Close()
		c.listener.held.count(c.host, wasteAhead) // the next flood within this time holds the host
		log.Printf("ended a connection of %s, which gave up its calls all the time", c.host)
	}
}
