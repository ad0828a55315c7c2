package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/credentials"

	"matchengine/engines/hashicorp/internal/certificates"
)

// peerCredentials accept, at each address, only the certificate of the member that has this address.  Another node there
// would answer in its name, and count for a majority.
type peerCredentials struct {
	// These tell gRPC what kind they are; without a name of their own, the address is passed to each handshake.
	credentials.TransportCredentials
	files *certificates.Directory
	raft  *atomic.Pointer[raft.Raft]
}

func newPeerCredentials(files *certificates.Directory) peerCredentials {
	return peerCredentials{credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS12}), files, &atomic.Pointer[raft.Raft]{}}
}

// ClientHandshake implements credentials.TransportCredentials.
func (p peerCredentials) ClientHandshake(
	ctx context.Context, address string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	ownEnd := p.files.End()
	if time.Now().After(ownEnd) {
		return nil, nil, fmt.Errorf("the certificate of this node expired on %v", ownEnd)
	}
	secured, info, err := credentials.NewTLS(p.files.Client(memberAt(p.raft.Load(), address))).ClientHandshake(ctx, address, conn)
	if err != nil {
		return nil, nil, err
	}
	// A peer on the other engine refuses the calls of an expired certificate, and leaves their connection open.
	return closeAtExpiry(secured, info, ownEnd, 0), info, nil
}

// Clone implements credentials.TransportCredentials.
func (p peerCredentials) Clone() credentials.TransportCredentials {
	return p
}
