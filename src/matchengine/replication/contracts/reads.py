"""The limits of a stream of reads, which both of its ends know; see ``proto/matchengine/v1/reads.proto``."""

from typing import Final

#: The most reads in one message of a client, and its largest size.
MAX_READS: Final = 128
MAX_MESSAGE_BYTES: Final = 256 * 1024
#: The requests of one message together, which leaves room for its other fields.  A larger one gets a call of its own.
MAX_REQUEST_BYTES: Final = 192 * 1024
