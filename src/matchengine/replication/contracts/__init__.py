"""What a node expects of a state machine, of a backend and of storage, and what they may expect of it."""
