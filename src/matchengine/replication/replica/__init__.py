"""The logic of one server, without IO: the Raft core, a state machine, and the loop between them."""
