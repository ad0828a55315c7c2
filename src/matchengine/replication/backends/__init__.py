"""The backends that can replicate a node's log: the native one, and HashiCorp Raft in a separate process."""
