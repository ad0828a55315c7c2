"""What the journal does for each record: compiled if that is built, otherwise in plain Python."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from matchengine.venue.journal import plain_loops as loops
else:
    try:
        from matchengine.venue.journal import fast_loops as loops
    except ImportError:
        from matchengine.venue.journal import plain_loops as loops

__all__ = ["loops"]
