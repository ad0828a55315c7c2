"""What the journal does for each record: compiled if that is built, otherwise in plain Python."""

from __future__ import annotations

from matchengine.venue.journal import plain_loops as loops

__all__ = ["loops"]
