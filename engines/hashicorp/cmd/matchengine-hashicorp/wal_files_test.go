package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func TestForeignFilesBesideTheSegmentsAreLeftAlone(t *testing.T) {
	directory := t.TempDir()
	log, err := openSegments(directory)
	if err != nil {
		t.Fatal(err)
	}
	if err = log.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	_ = log.Close()
	segments, _ := filepath.Glob(filepath.Join(directory, "*.wal"))
	stem := strings.TrimSuffix(filepath.Base(segments[0]), ".wal")
	foreign := []string{"._" + stem + ".wal", stem + " 2.wal", stem + " (1).wal", stem + " - Copy.wal", ".DS_Store"}
	for _, name := range foreign {
		if err = os.WriteFile(filepath.Join(directory, name), []byte("foreign"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if log, err = openSegments(directory); err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if last, _ := log.LastIndex(); last != 1 {
		t.Errorf("the log ends with entry %d", last)
	}
	for _, name := range foreign {
		if _, err = os.Stat(filepath.Join(directory, name)); err != nil {
			t.Error(err)
		}
	}
}
