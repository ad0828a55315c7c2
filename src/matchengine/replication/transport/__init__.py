"""Raft's messages over gRPC, in the format of HashiCorp Raft nodes."""
