"""The exchange on the log: its state machine, feeds, services and clients."""
