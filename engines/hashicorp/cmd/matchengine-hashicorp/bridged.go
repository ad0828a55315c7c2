package main

import (
	"fmt"
	"net"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"google.golang.org/grpc"
)

// serveBridged runs Raft here and leaves the state machine and all services to the process that started this one.
func serveBridged(s settings) error {
	dieWithParent()
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM) // they mean the whole node, and the other half passes them on
	b, err := dialBridge(s.bridge, s.raftID)
	if err != nil {
		return err
	}
	go b.listen()
	go b.keepPulse(s.timeout)
	b.fail(runBridged(s, b))
	return nil
}

// runBridged returns only what keeps the node from running; Raft panics when it cannot read its log.
func runBridged(s settings, b *bridge) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("raft: cannot start: %v", reason)
		}
	}()
	socket, err := net.Listen("tcp", s.listenAddress())
	if err != nil {
		return fmt.Errorf("cannot bind %s: %w; --listen takes an address of this machine where --address is none",
			s.listenAddress(), err)
	}
	if err := os.MkdirAll(s.dataDir, 0o700); err != nil {
		return err
	}
	services, err := newProxy(s.bridge)
	if err != nil {
		return err
	}
	access, err := openAccess(s.tls)
	if err != nil {
		return err
	}
	stores, err := openWal(s.dataDir, b.fail)
	if err != nil {
		return err
	}
	if err := adoptSnapshotTerm(stores); err != nil {
		return err
	}
	stores.logs = stampedLog{stores.logs, &b.stamp}
	b.logs, b.snapshots = stores.logs, stores.snapshots
	cluster := newClusterIdentity(s)
	node, err := openNode(s, b, b, stores, access.dial, grpc.WithPerRPCCredentials(cluster))
	if err != nil {
		return err
	}
	access.setRaft(node.raft)
	port := limitConnections(socket, s.connections)
	if s.memory > 0 {
		go newMemoryLimit(port, int64(s.memory)<<20).enforce()
	}
	server := grpc.NewServer(slices.Concat(access.serverOptions, services.serverOptions(), peerChecks(s, cluster, node.gate))...)
	node.transport.Register(server)
	b.losses = newLossWatch(stores, cluster, node.raft)
	go b.losses.keep()
	b.serve(node)
	return server.Serve(port)
}

// peerChecks are the options of a server that a request to Raft has to pass, in their order.
func peerChecks(s settings, cluster *clusterIdentity, g *gate) []grpc.ServerOption {
	return slices.Concat(
		// This comes first, so that it times only the network, and not a wait in a later check.
		[]grpc.ServerOption{limitReceivedSnapshots(peerTimeouts.chunk)},
		refuseMalformed(),
		[]grpc.ServerOption{refuseOwnCalls(s.raftID)},
		// A founder that has lost its disk has a new identity, and must still hear of its old cluster.
		checkRequests(newLoneFounder(s, g.callers).refuse),
		checkRequests(cluster.refuseOthers),
		checkRequests(g.hold),
		checkRequests(g.refuseStrangers),
	)
}
