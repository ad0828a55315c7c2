"""The Raft library: any state machine, replicated.  It knows nothing of the exchange."""
