package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	transport "github.com/Jille/raft-grpc-transport"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
)

const (
	snapshotsKept = 3
	entriesCached = 512
)

// node is HashiCorp Raft with its transport.
type node struct {
	raft      *raft.Raft
	transport *transport.Manager
	gate      *gate
}

// stores are what Raft keeps on disk.
type stores struct {
	logs      raft.LogStore
	stable    *stableStore
	snapshots *snapshotStore
	closer    io.Closer
	files     *walFiles
}

// segmentBytes is the length of the log's files, each of which takes its room at once.  Every cut of the log's end begins
// a new one, so that the library's own 64 MiB would fill a small disk with hardly any entries.
const segmentBytes = 16 << 20

// openWal opens a write-ahead log, which holds the stable store as well, and snapshots in files; stop hears of the
// first error of either.
func openWal(directory string, stop func(error)) (*stores, error) {
	// This comes first, because the log may need the room.
	if err := removeSnapshotLeftovers(directory); err != nil {
		return nil, fmt.Errorf("snapshot store in %s: %w", directory, err)
	}
	path := filepath.Join(directory, "wal")
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	log, err := openSegments(path)
	if err != nil {
		return nil, fmt.Errorf("log store in %s: %w", path, err)
	}
	if err := refuseLostSnapshot(log, log, snapshotsPath(directory)); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", directory, err), log.Close())
	}
	cache, err := raft.NewLogCache(entriesCached, watchedLog{log, stop})
	if err != nil {
		return nil, err
	}
	snapshots, err := openSnapshots(directory, log, os.Stderr, stop)
	if err != nil {
		return nil, fmt.Errorf("snapshot store in %s: %w", directory, err)
	}
	stable := &stableStore{StableStore: log, stop: stop}
	if err := stable.loadDebt(); err != nil {
		return nil, fmt.Errorf("stable store in %s: %w", path, err)
	}
	return &stores{cache, stable, snapshots, log, log.segments.files}, nil
}

// openNode starts Raft on these stores.
func openNode(s settings, machine raft.FSM, h host, kept *stores, dial ...grpc.DialOption) (*node, error) {
	if err := finishInstall(kept); err != nil {
		return nil, err
	}
	config := configure(s)
	// The gate may replace the timeouts for a while, and Raft would check only those.
	if err := raft.ValidateConfig(config); err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	gate, err := openGate(s, kept, h, config)
	if err != nil {
		return nil, err
	}
	entries, control := connectToPeers(s, dial)
	guard := newInstallGuard(splitTransport{entries.calls(), control.calls()}, kept.logs)
	r, err := raft.NewRaft(config, machine, guard.logs, kept.stable, kept.snapshots, guard)
	if err != nil {
		return nil, fmt.Errorf("raft: %w", err)
	}
	entries.start(raft.ServerID(s.raftID), r)
	control.start(raft.ServerID(s.raftID), r)
	if err := gate.start(r, func(request *raft.AppendEntriesRequest) { guard.call(request, nil) }); err != nil {
		return nil, err
	}
	go guard.relay(r, gate)
	return &node{r, entries.manager, gate}, nil
}

// connections are one connection to each peer.
type connections struct {
	manager *transport.Manager
	check   *peerCheck
}

// connectToPeers returns the two halves of a splitTransport.
func connectToPeers(s settings, dial []grpc.DialOption) (entries, control connections) {
	// A candidate counts votes for up to two election timeouts.
	controlTimeout := max(peerTimeouts.control, 2*s.electionTimeout)
	entries = newConnections(s, dial, peerTimeouts.entries, peerTimeouts.restore)
	control = newConnections(s, dial, controlTimeout, controlTimeout)
	return entries, control
}

func newConnections(s settings, dial []grpc.DialOption, timeout, restore time.Duration) connections {
	check := newPeerCheck()
	options := slices.Concat(reconnecting(), limitCalls(timeout, restore), check.dialOptions(), forBatches(), dial)
	return connections{transport.New(raft.ServerAddress(s.address), append(options, sendKeepAlives())), check}
}

func (c connections) calls() peerTransport {
	return c.manager.Transport().(peerTransport)
}

// start begins what needs Raft's list of members.
func (c connections) start(ownID raft.ServerID, r *raft.Raft) {
	c.check.raft.Store(r)
	standby := &standbyConnections{ownID: ownID, peers: c.calls()}
	go standby.keep(r)
}

func configure(s settings) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(s.raftID)
	config.SnapshotThreshold = s.snapshotThreshold
	config.TrailingLogs = s.trailingLogs
	config.HeartbeatTimeout = s.heartbeatTimeout
	config.ElectionTimeout = s.electionTimeout
	config.LeaderLeaseTimeout = s.leaseTimeout
	config.CommitTimeout = s.commitTimeout
	config.BatchApplyCh = true      // proposals that wait together are written together
	config.ShutdownOnRemove = false // whether a removed node ends is for the other half to say
	// These would come ten times a second for a peer that is down.  Failed appends say the same, ever more rarely.
	repeated := hclog.ExcludeByPrefix("failed to heartbeat")
	config.Logger = hclog.New(&hclog.LoggerOptions{Name: "raft", Level: hclog.Info, Exclude: repeated.Exclude})
	return config
}

// adoptSnapshotTerm raises the term to that of the newest snapshot, which is all that a restored backup has.  Otherwise the
// next entries would have a lower term, and later snapshots would pass for older ones.
func adoptSnapshotTerm(kept *stores) error {
	found, err := kept.snapshots.List()
	if err != nil || len(found) == 0 {
		return err
	}
	term, err := kept.stable.GetUint64([]byte(currentTerm))
	if err != nil || term >= found[0].Term {
		return err
	}
	return kept.stable.SetUint64([]byte(currentTerm), found[0].Term)
}
