"""What a client may take of a node: quotas for calls, sessions, memory and connections, and their enforcement."""
