"""HashiCorp Raft as a node's backend, behind a bridge."""
