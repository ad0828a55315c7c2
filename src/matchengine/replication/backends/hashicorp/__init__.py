"""HashiCorp Raft as a node's engine, behind a bridge."""
