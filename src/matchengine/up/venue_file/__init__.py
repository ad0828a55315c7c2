"""The venue file: a whole exchange in TOML, and how a running cluster is brought to it (``docs/guides/venue.md``)."""
