package main

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
)

// countedConnection is one of a limitedListener, with what the limits need to know.
type countedConnection struct {
	net.Conn
	listener *limitedListener
	host     string
	began    time.Time
	rank     atomic.Int64
	identity atomic.Pointer[string]
	received atomic.Int64
	// calls are those that are being forwarded.
	calls atomic.Int64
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
	if _, wasOpen := c.listener.open.LoadAndDelete(c); wasOpen {
		c.listener.count.Add(-1)
	}
	return c.Conn.Close()
}
