package main

import (
	"log"
	"net"
	"time"

	"google.golang.org/grpc/credentials"

	"matchengine/engines/hashicorp/internal/certificates"
)

// lastCalls is the time in which the other half ends the calls of an expired certificate, with the reason.
const lastCalls = 2 * time.Second

// expiringConnection is closed when the certificate of either end expires: TLS checks them only at the beginning.
type expiringConnection struct {
	net.Conn
	timer *time.Timer
}

// closeAtExpiry closes a connection so long after the end of the other side's certificate, or of the own one.
func closeAtExpiry(secured net.Conn, info credentials.AuthInfo, ownEnd time.Time, after time.Duration) net.Conn {
	state := info.(credentials.TLSInfo).State
	end, whose := state.PeerCertificates[0].NotAfter, certificates.Identity(state)
	if ownEnd.Before(end) {
		end, whose = ownEnd, "this node"
	}
	return expiringConnection{secured, time.AfterFunc(time.Until(end.Add(after)), func() {
		log.Printf("ended the connection with %s: the certificate of %s expired on %v", secured.RemoteAddr(), whose, end)
		_ = secured.Close()
	})}
}

// Close implements net.Conn.
func (c expiringConnection) Close() error {
	c.timer.Stop()
	return c.Conn.Close()
}

// expiringCredentials are those of the port.
type expiringCredentials struct {
	credentials.TransportCredentials
	files *certificates.Directory
}

// ServerHandshake implements credentials.TransportCredentials.
func (c expiringCredentials) ServerHandshake(accepted net.Conn) (net.Conn, credentials.AuthInfo, error) {
	ownEnd := c.files.End()
	secured, info, err := c.TransportCredentials.ServerHandshake(accepted)
	if err != nil {
		return nil, nil, err
	}
	return closeAtExpiry(secured, info, ownEnd, lastCalls), info, nil
}
