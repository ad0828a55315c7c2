package main

import (
	"cmp"
	"log"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc/credentials"

	"matchengine/engines/hashicorp/internal/certificates"
)

// tcpUserTimeout is the number of Linux's option, which package syscall does not name.
const tcpUserTimeout = 18

// callerSilence is how long a caller's machine may leave data unconfirmed before its connection ends; gRPC's default.
const callerSilence = 20 * time.Second

// Ranks of connections, by their certificates; 0 without one.  Bytes alone would not do, because anyone can send many.
const (
	clientRank = 1
	nodeRank   = 2
)

// limitedListener ends connections when there are too many: those of the lowest rank, and of these those that have
// sent the least.  To refuse new ones instead would let idle connections lock peers out.
type limitedListener struct {
	net.Listener
	limit    int
	open     sync.Map // of *countedConnection
	count    atomic.Int64
	loggedAt time.Time
}

// limitConnections allows the wanted number, or half of the files that this process may open if that is less.
func limitConnections(socket net.Listener, wanted uint64) *limitedListener {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		wanted = min(wanted, uint64(files.Cur)/2)
	}
	return &limitedListener{Listener: socket, limit: int(wanted)}
}

// Accept implements net.Listener, for one goroutine.
func (l *limitedListener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	limitSilence(accepted)
	if l.count.Load() >= int64(l.limit) {
		l.makeRoom()
	}
	host := accepted.RemoteAddr().(*net.TCPAddr).IP.String()
	connection := &countedConnection{Conn: accepted, listener: l, host: host, began: time.Now()}
	l.open.Store(connection, nil)
	l.count.Add(1)
	return connection, nil
}

func (l *limitedListener) connections() (all []*countedConnection) {
	l.open.Range(func(key, _ any) bool {
		all = append(all, key.(*countedConnection))
		return true
	})
	return all
}

// limitSilence does what gRPC does only for a connection that is not wrapped.  It fails only for one that has ended.
func limitSilence(accepted net.Conn) {
	raw, err := accepted.(*net.TCPConn).SyscallConn()
	if err != nil || runtime.GOOS != "linux" {
		return
	}
	_ = raw.Control(func(handle uintptr) {
		_ = syscall.SetsockoptInt(int(handle), syscall.IPPROTO_TCP, tcpUserTimeout, int(callerSilence.Milliseconds()))
	})
}

// makeRoom frees an eighth of the limit.  Of equal connections the oldest goes: a new one has had no time to send.
func (l *limitedListener) makeRoom() {
	type seen struct {
		*countedConnection
		rank, bytes int64 // copies, which do not change during the sort
	}
	var all []seen
	for _, connection := range l.connections() {
		all = append(all, seen{connection, connection.rank.Load(), connection.received.Load()})
	}
	slices.SortFunc(all, func(a, b seen) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.bytes, b.bytes), a.began.Compare(b.began))
	})
	surplus := all[:max(0, len(all)-l.limit*7/8)]
	for _, connection := range surplus {
		_ = connection.Close()
	}
	if time.Since(l.loggedAt) >= time.Second {
		l.loggedAt = time.Now()
		log.Printf("ended %d idle connections: the limit is %d", len(surplus), l.limit)
	}
}

// rankingCredentials are those of TLS, and give each connection of a limitedListener its rank.
type rankingCredentials struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (c rankingCredentials) ServerHandshake(accepted net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, info, err := c.TransportCredentials.ServerHandshake(accepted)
	if err != nil {
		return nil, nil, err
	}
	connection, identity := accepted.(*countedConnection), certificates.Identity(info.(credentials.TLSInfo).State)
	connection.identity.Store(&identity)
	connection.rank.Store(clientRank)
	if certificates.NodeID(identity) != "" {
		connection.rank.Store(nodeRank)
	}
	return secured, info, nil
}
