package main

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// appliedEntries finds requests of a leader whose log differs from what this node has applied.  Raft would replace those
// entries, which may be the last copy of acknowledged commands.
type appliedEntries struct {
	kept *stores
	// beforeStart is the last index that the node applied in an earlier run.  Raft knows only what it has applied since.
	beforeStart uint64
}

// newAppliedEntries ignores a hint that the log does not hold.  If a snapshot covers it, Raft counts it as applied.
func newAppliedEntries(kept *stores, hint position) appliedEntries {
	if hint.Term == 0 || kept.termAt(hint.Index) != hint.Term {
		return appliedEntries{kept: kept}
	}
	return appliedEntries{kept, hint.Index}
}

// contradiction describes the first difference, or is "".  A deposed leader may differ: Raft refuses it anyway.
func (a appliedEntries) contradiction(r *raft.Raft, command any) string {
	applied := max(r.AppliedIndex(), a.beforeStart)
	leader, term, claims := claimsOf(command, applied)
	if term < r.CurrentTerm() {
		return ""
	}
	for _, claim := range claims {
		if own := a.otherTerm(claim); own != "" {
			return fmt.Sprintf("leader %s of term %d has an entry of term %d at index %d, where this node has applied one of %s",
				leader.name(), term, claim.Term, claim.Index, own)
		}
	}
	return ""
}

// otherTerm describes the term of this node's entry if it cannot be the claimed one, or is "".
func (a appliedEntries) otherTerm(claim position) string {
	own := a.kept.termAt(claim.Index)
	snapshot := a.kept.snapshots.newestPosition()
	if own == 0 && claim.Index == snapshot.Index {
		own = snapshot.Term
	}
	if own != 0 && own != claim.Term {
		return fmt.Sprintf("term %d", own)
	}
	// Terms never fall along a log, which is all that is known of compacted entries.
	if claim.Index < snapshot.Index && claim.Term > snapshot.Term {
		return fmt.Sprintf("term %d or lower", snapshot.Term)
	}
	return ""
}

// claimsOf gives the sender of a leader's request, its term, and the entries up to an index that it says its log has.
func claimsOf(command any, upTo uint64) (leader caller, term uint64, claims []position) {
	add := func(claim position) {
		if claim.Index > 0 && claim.Index <= upTo {
			claims = append(claims, claim)
		}
	}
	switch request := command.(type) {
	case *raft.AppendEntriesRequest:
		add(position{request.PrevLogTerm, request.PrevLogEntry})
		for _, entry := range request.Entries {
			add(position{entry.Term, entry.Index})
		}
		return newCaller(request.ID, request.Addr, request.Leader), request.Term, claims
	case *raft.InstallSnapshotRequest:
		add(position{request.LastLogTerm, request.LastLogIndex})
		return newCaller(request.ID, request.Addr, request.Leader), request.Term, claims
	}
	return caller{}, 0, nil
}
