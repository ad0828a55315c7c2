package main

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// nodeFile is what this process needs of node.json, which the other half writes; see storage/data_dir.py.
type nodeFile struct {
	NodeID        string `json:"node_id"`
	ClusterID     string `json:"cluster_id"`
	IsLoneFounder bool   `json:"lone_founder"`
}

func (s settings) nodeFile() string {
	return filepath.Join(filepath.Dir(s.dataDir), "node.json")
}

func readNodeFile(path string) (nodeFile, error) {
	var node nodeFile
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &node)
	}
	return node, err
}
