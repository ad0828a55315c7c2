"""What the decoder does for each row: compiled if that is built, otherwise in plain Python."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from matchengine.venue.decoder import plain_loops as loops
else:
    try:
        from matchengine.venue.decoder import fast_loops as loops
    except ImportError:
        from matchengine.venue.decoder import plain_loops as loops

__all__ = ["loops"]
