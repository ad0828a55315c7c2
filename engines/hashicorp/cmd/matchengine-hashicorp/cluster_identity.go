package main

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// clusterKey names the cluster for which a call is meant; see cluster_calls.py.
const clusterKey = "matchengine-cluster"

// clusterIdentity names this node's cluster in its calls to peers, and refuses their calls to Raft for another one.
type clusterIdentity struct {
	nodeID string
	// nodeFile gets the identity from the other half, as soon as that has executed the entry with it.
	nodeFile string
	known    atomic.Pointer[string]
}

func newClusterIdentity(s settings) *clusterIdentity {
	return &clusterIdentity{nodeID: s.raftID, nodeFile: s.nodeFile()}
}

// id is "" while the node knows none.
func (c *clusterIdentity) id() string {
	if id := c.known.Load(); id != nil {
		return *id
	}
	node, err := readNodeFile(c.nodeFile)
	if err == nil && node.ClusterID != "" {
		c.known.Store(&node.ClusterID)
	}
	return node.ClusterID
}

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (c *clusterIdentity) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if id := c.id(); id != "" {
		return map[string]string{clusterKey: id}, nil
	}
	return nil, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (*clusterIdentity) RequireTransportSecurity() bool {
	return false
}

// refuseOthers is for requests to Raft.  The other half checks the calls that are passed on to it.
func (c *clusterIdentity) refuseOthers(ctx context.Context, _ fromPeer) error {
	for _, meant := range metadata.ValueFromIncomingContext(ctx, clusterKey) {
		if own := c.id(); own != "" && own != meant {
			return status.Errorf(codes.Unavailable, "node %s belongs to cluster %s, not to %.16s", c.nodeID, own, meant)
		}
	}
	return nil
}
