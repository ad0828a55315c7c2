"""Maps text client order ids (ClOrdID) to the 64-bit numbers that the exchange works with.

A positive decimal number below 2^63, without leading zeros, maps to itself.  Any other text is hashed to a number of at
least 2^63.  The exchange remembers such texts for a while, so that reports can show the original id.
"""

import re
from collections.abc import Callable, Iterator
from functools import cache
from struct import Struct
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from hashlib import blake2b

#: The maximum length of a text id, which suits FIX, Binance and Coinbase clients.
MAX_TEXT_ID: Final = 36
#: The lowest number of a hashed text id.
FIRST_TEXT: Final = 2**63
#: How many text ids are stored before eviction begins.  The oldest ids are evicted first.  The ids of open orders count
#: towards this number, but are never evicted.  The exception is a conditional futures order, which keeps its own copy.
REMEMBERED: Final = 65_536

#: Printable ASCII without spaces, as in symbols.
_IS_TEXT: Final = re.compile(rb"[\x21-\x7e]{1,%d}+" % MAX_TEXT_ID).fullmatch
#: account, length; the text follows.
_TEXT: Final = Struct("<IB")
_SIZE: Final = Struct("<I")
_WORD: Final = Struct("<Q")
_TEXTS_PER_BLOCK: Final = 4096


def number_of(text: str) -> int:
    """The number for a client order id, or 0 if the text is not a valid id."""
    if not text.isascii() or not _IS_TEXT(raw := text.encode()):
        return 0
    return int(raw) if _is_number(raw) else _number(raw)


def _is_number(text: bytes) -> bool:
    """Whether a text is a positive decimal number below 2^63, without leading zeros."""
    # No leading zeros: "007" and "7" are different ids, so only one of them can map to 7.
    return text.isdigit() and not text.startswith(b"0") and int(text) < FIRST_TEXT


def _number(text: bytes) -> int:
    # Every node has to compute the same number, and Python's ``hash`` differs from process to process.
    digest = _empty_hash().copy()
    digest.update(text)
    word: int = _WORD.unpack(digest.digest())[0]
    return FIRST_TEXT | word


@cache
def _empty_hash() -> blake2b:
    """An empty hash object to copy, which is faster than constructing one with a digest size."""
    import hashlib  # noqa: PLC0415 - it loads OpenSSL, which an order book without texts does not need

    return hashlib.blake2b(digest_size=8)


def pack_text(account: int, text: str) -> bytes:
    """The record that registers an account's text id with the exchange."""
    return _TEXT.pack(account, len(text)) + text.encode()


def unpack_texts(records: bytes) -> list[tuple[tuple[int, int], str]] | None:
    """Decode each record as ``((account, number), text)``; return None if any record is malformed."""
    accounts, texts = [], []
    at, head, unpack = 0, _TEXT.size, _TEXT.unpack_from
    last = len(records) - head
    while at <= last:
        account, length = unpack(records, at)
        at += head + length
        accounts.append(account)
        texts.append(records[at - length : at])
    # An id that maps to itself needs no record, so a record for one is malformed.
    if at != len(records) or not all(map(_IS_TEXT, texts)) or any(map(_is_number, filter(bytes.isdigit, texts))):
        return None
    return [*zip(zip(accounts, map(_number, texts), strict=True), map(bytes.decode, texts), strict=True)]


def read_blocks(take: Callable[[int], bytes]) -> Iterator[bytes]:
    """The records of each block of text ids in a snapshot.  A u32 size precedes each block; 0 ends the list.

    ``take(n)`` reads n bytes.
    """
    while size := _SIZE.unpack(take(_SIZE.size))[0]:
        # Check before reading, so that a corrupt size cannot allocate gigabytes.
        if size > _TEXTS_PER_BLOCK * (_TEXT.size + MAX_TEXT_ID):
            raise ValueError(f"snapshot: a block of client ids with {size} bytes is too large")
        yield take(size)
