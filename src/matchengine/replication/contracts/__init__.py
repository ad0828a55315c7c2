"""What a node expects of a state machine and of a backend, and what they may expect of it."""
