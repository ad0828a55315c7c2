package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"sync/atomic"

	"google.golang.org/grpc"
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
	return &clusterIdentity{nodeID: s.raftID, nodeFile: filepath.Join(filepath.Dir(s.dataDir), "node.json")}
}

// id is "" while the node knows none.
func (c *clusterIdentity) id() string {
	if id := c.known.Load(); id != nil {
		return *id
	}
	var node struct {
		ClusterID string `json:"cluster_id"`
	}
	if data, err := os.ReadFile(c.nodeFile); err == nil && json.Unmarshal(data, &node) == nil && node.ClusterID != "" {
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

// serverOptions leave calls alone that are passed on to the other half, which checks them itself.
func (c *clusterIdentity) serverOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(
			func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
				if err := c.require(ctx); err != nil {
					return nil, err
				}
				return handle(ctx, request)
			}),
		grpc.ChainStreamInterceptor(
			func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
				if server != nil {
					if err := c.require(stream.Context()); err != nil {
						return err
					}
				}
				return handle(server, stream)
			}),
	}
}

func (c *clusterIdentity) require(ctx context.Context) error {
	for _, meant := range metadata.ValueFromIncomingContext(ctx, clusterKey) {
		if own := c.id(); own != "" && own != meant {
			return status.Errorf(codes.Unavailable, "node %s belongs to cluster %s, not to %.16s", c.nodeID, own, meant)
		}
	}
	return nil
}
