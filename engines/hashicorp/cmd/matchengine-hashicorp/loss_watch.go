package main

import (
	"errors"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The interval and the words are those of backends/loss_watch.py, which watches the rest of the data directory.
const (
	lossInterval = time.Second
	lossSettle   = 250 * time.Millisecond
	lossFormat   = "[ERROR] %s; the node saves its state again from memory. Find out what deletes or changes its files"
	lossRemedy   = "do not stop this node, whose memory may hold the last copy: take a backup now (matchengine backup), " +
		"and remove the cause; the node keeps trying"
)

// lossWatch looks for lost files of Raft every second, repairs them, and tells the operator.  A loss never stops the
// node, whose memory may hold the last copy of its state.
type lossWatch struct {
	files     *walFiles
	snapshots *snapshotStore
	// mayWrite returns an error unless the data directory is this node's.
	mayWrite     func() error
	takeSnapshot func() error

	last  sync.Once
	lock  sync.Mutex // held during a check
	named string
	fault atomic.Value
}

func newLossWatch(kept *stores, cluster *clusterIdentity, r *raft.Raft) *lossWatch {
	cluster.id() // while node.json is known to be this node's
	return &lossWatch{
		files:        kept.files,
		snapshots:    kept.snapshots,
		mayWrite:     func() error { return requireOwnDirectory(cluster) },
		takeSnapshot: func() error { return snapshotNow(r) },
	}
}

func (w *lossWatch) keep() {
	for {
		w.check()
		time.Sleep(lossInterval)
	}
}

// unrepaired is the cause and the remedy of a loss that is not repaired yet, or "".
func (w *lossWatch) unrepaired() string {
	fault, _ := w.fault.Load().(string)
	return fault
}

// finish is a last check, after which none begins: the node is about to stop.  It leaves a deleted directory alone.
func (w *lossWatch) finish() {
	w.last.Do(func() {
		w.snapshots.deletion.accept()
		w.files.deletion.accept()
		w.lock.Lock()
		w.awaitEndOfDeletion()
		if w.mayWrite() == nil {
			w.inspect()
		}
	})
}

// awaitEndOfDeletion is needed because a directory that is half deleted looks like one that has lost some files.
func (w *lossWatch) awaitEndOfDeletion() {
	var seen []string
	for w.mayWrite() == nil {
		losses, _, _ := w.search()
		if slices.Equal(losses, seen) {
			return
		}
		seen = losses
		time.Sleep(lossSettle)
	}
}

func (w *lossWatch) check() {
	w.lock.Lock()
	defer w.lock.Unlock()
	w.inspect()
}

func (w *lossWatch) inspect() {
	losses, repairs, searchErr := w.search()
	named := strings.Join(losses, ", ")
	if named != "" && named != w.named {
		log.Printf(lossFormat, named)
	}
	w.named = named
	if named != "" {
		if err := w.repair(repairs); err != nil {
			w.report(fmt.Sprintf("%s, and the repair failed: %v; %s", named, err, lossRemedy))
			return
		}
		w.named = ""
	}
	if searchErr != nil {
		w.report(fmt.Sprintf("the files of the log cannot be checked: %v; %s", searchErr, lossRemedy))
		return
	}
	if named != "" || w.unrepaired() != "" {
		log.Print("the files of the log are complete again")
		w.fault.Store("")
	}
}

func (w *lossWatch) search() (losses []string, repairs []func() error, failures error) {
	for _, file := range w.files.all() {
		loss, err := file.loss()
		failures = errors.Join(failures, err)
		if loss != "" {
			losses = append(losses, loss)
			repairs = append(repairs, file.repair)
		}
	}
	// Before the directory is read, so that the directory can only be ahead.
	newest := w.snapshots.newestIndex()
	found, err := newestWholeSnapshot(w.snapshots.path)
	if err == nil && found < newest {
		losses = append(losses, fmt.Sprintf("snapshot %d in %s is gone or shorter", newest, w.snapshots.path))
		repairs = append(repairs, func() error { return remakeDirectory(w.snapshots.path) }, w.takeSnapshot)
	}
	return losses, repairs, errors.Join(failures, err)
}

func (w *lossWatch) repair(repairs []func() error) error {
	if err := w.mayWrite(); err != nil {
		return err
	}
	for _, repair := range repairs {
		if err := repair(); err != nil {
			return err
		}
	}
	return nil
}

func (w *lossWatch) report(fault string) {
	if w.fault.Swap(fault) != fault {
		log.Printf("[ERROR] %s", fault)
	}
}

// requireOwnDirectory keeps a repair away from another node's files.  After the loss of the whole directory, the other
// half first takes the lock again, and then writes node.json.
func requireOwnDirectory(cluster *clusterIdentity) error {
	node, err := readNodeFile(cluster.nodeFile)
	if err != nil {
		return err
	}
	if node.NodeID != cluster.nodeID || node.ClusterID != cluster.id() {
		return fmt.Errorf("%s is not this node's", cluster.nodeFile)
	}
	return nil
}

// snapshotNow takes a snapshot.  Raft refuses until it has applied an entry since its start, which a leader can see to.
func snapshotNow(r *raft.Raft) error {
	err := r.Snapshot().Error()
	if !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	if r.Barrier(lossInterval).Error() != nil {
		return errors.New("a snapshot can be taken only after the cluster's next write")
	}
	return r.Snapshot().Error()
}
