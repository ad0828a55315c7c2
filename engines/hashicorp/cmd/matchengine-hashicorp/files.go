package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// filesRequest is one operation on the files of a node whose Raft does not run; see raft_files.py.  What is founded,
// restored or recovered is decided there, by the same code as for the other backend.
type filesRequest struct {
	Version   int
	Operation string
	// First and Last bound the entries that are read or dropped.
	First, Last   uint64
	Index, Term   uint64
	Configuration raft.Configuration
	// ConfigurationIndex belongs to a snapshot.
	ConfigurationIndex uint64 `json:"configuration_index"`
}

// serveFiles performs the request in this JSON.  The caller holds the lock of the data directory.
func serveFiles(directory, text string, in io.Reader, out io.Writer) error {
	var r filesRequest
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return err
	}
	if r.Version != bridgeVersion {
		return fmt.Errorf("version %d is asked by version %d; both halves must be of one release", bridgeVersion, r.Version)
	}
	kept, err := openWal(directory, func(error) {}) // every error is returned as well
	if err != nil {
		return err
	}
	return errors.Join(r.perform(kept, in, out), kept.closer.Close())
}

func (r filesRequest) perform(kept *stores, in io.Reader, out io.Writer) error {
	first, firstErr := kept.logs.FirstIndex()
	last, lastErr := kept.logs.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return err
	}
	// Raft wants a transport only to encode addresses, which all of them do alike.
	_, addresses := raft.NewInmemTransport("")
	switch r.Operation {
	case "state":
		term, termErr := kept.stable.GetUint64([]byte(currentTerm))
		candidate, voteErr := kept.stable.Get([]byte(voteCandidate))
		isEmpty := last == 0 && kept.snapshots.newestIndex() == 0
		state := map[string]any{"term": term, "voted_for": string(candidate), "is_empty": isEmpty}
		return errors.Join(termErr, voteErr, json.NewEncoder(out).Encode(state))
	case "bootstrap":
		if err := undoHalfBootstrap(kept); err != nil {
			return err
		}
		config := raft.DefaultConfig()
		config.LocalID = "founder" // is required, and not stored
		return raft.BootstrapCluster(config, kept.logs, kept.stable, kept.snapshots, addresses, r.Configuration)
	case "read-log":
		return writeEntries(out, kept.logs, max(first, r.First, 1), min(last, r.Last))
	case "members":
		members, err := latestMembers(kept, first, last)
		if err != nil {
			return err
		}
		_, err = out.Write(raft.EncodeConfiguration(members))
		return err
	case "finish-recovery":
		// The operator has accepted the loss of whatever the node still owes.
		return errors.Join(kept.logs.DeleteRange(max(first, 1), min(last, r.Last)), kept.stable.changeDebt(nil))
	case "newest-snapshot":
		return withNewest(kept.snapshots, func(meta *raft.SnapshotMeta, _ io.Reader) error {
			return json.NewEncoder(out).Encode([]uint64{meta.Index, meta.Term})
		})
	case "read-snapshot":
		return withNewest(kept.snapshots, func(_ *raft.SnapshotMeta, state io.Reader) error {
			_, err := io.Copy(out, state)
			return err
		})
	case "write-snapshot":
		sink, err := kept.snapshots.Create(
			raft.SnapshotVersionMax, r.Index, r.Term, r.Configuration, r.ConfigurationIndex, addresses)
		if err != nil {
			return err
		}
		if err := (&stream{reader: bufio.NewReader(in)}).receive(sink); err != nil {
			return errors.Join(err, sink.Cancel())
		}
		return sink.Close()
	default:
		return fmt.Errorf("operation %q is unknown", r.Operation)
	}
}

// writeEntries writes a frame for each entry.
func writeEntries(out io.Writer, logs raft.LogStore, first, last uint64) error {
	var batch entryBatch
	for index := first; index <= last; index++ {
		var entry raft.Log
		if err := logs.GetLog(index, &entry); err != nil {
			return fmt.Errorf("entry %d cannot be read: %w", index, err)
		}
		batch.add(&entry)
		if err := writeFrame(out, frameEntries, batch.take()); err != nil {
			return err
		}
	}
	return nil
}

// latestMembers returns the last configuration in the log, or else that of the newest snapshot; none for a new node.
func latestMembers(kept *stores, first, last uint64) (raft.Configuration, error) {
	// The list has the newest first.  Opening a snapshot would read all of it for the checksum.
	snapshots, err := kept.snapshots.List()
	if err != nil {
		return raft.Configuration{}, err
	}
	var newest raft.SnapshotMeta
	if len(snapshots) > 0 {
		newest = *snapshots[0]
	}
	for index := last; index >= max(first, newest.Index+1); index-- {
		var entry raft.Log
		if err := kept.logs.GetLog(index, &entry); err != nil {
			return raft.Configuration{}, fmt.Errorf("entry %d cannot be read: %w", index, err)
		}
		if entry.Type == raft.LogConfiguration {
			return raft.DecodeConfiguration(entry.Data), nil
		}
	}
	return newest.Configuration, nil
}

// withNewest uses the newest snapshot whose checksum holds, as Raft does at its start; nothing if there is no snapshot.
func withNewest(snapshots raft.SnapshotStore, use func(*raft.SnapshotMeta, io.Reader) error) error {
	found, failures := snapshots.List()
	for _, each := range found {
		meta, state, err := snapshots.Open(each.ID)
		if err == nil {
			return errors.Join(use(meta, state), state.Close())
		}
		failures = errors.Join(failures, fmt.Errorf("snapshot %s: %w", each.ID, err))
	}
	return failures
}

// undoHalfBootstrap makes a node that was killed while it founded its cluster able to found it: Raft writes the term before
// the first entry, and would then take the term alone for a cluster's.  Who has voted keeps its term.
func undoHalfBootstrap(kept *stores) error {
	last, err := kept.logs.LastIndex()
	if err != nil {
		return err
	}
	term, err := kept.stable.GetUint64([]byte(currentTerm))
	if err != nil {
		return err
	}
	voted, err := kept.stable.GetUint64([]byte(voteTerm))
	if err != nil || last > 0 || term != 1 || voted > 0 || kept.snapshots.newestIndex() > 0 {
		return err
	}
	return kept.stable.SetUint64([]byte(currentTerm), 0)
}
