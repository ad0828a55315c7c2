"""Has commands executed exactly once: in a session, or under a request id."""
