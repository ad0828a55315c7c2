"""Client order ids as texts, which the exchange keeps as numbers.

A text that is a decimal number below 2^63 is that number.  Any other text has a number from 2^63 on, which is made from
its hash.  The exchange remembers such texts for a while, so that reports can be read.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import cache
from struct import Struct
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from hashlib import blake2b

#: As FIX, Binance and Coinbase clients use them.
MAX_TEXT_ID: Final = 36
#: Numbers of texts begin here.
FIRST_TEXT: Final = 2**63
#: The texts of this many finished orders are remembered, at least.
REMEMBERED: Final = 65_536

#: Printable ASCII without spaces, as in symbols.
_IS_TEXT: Final = re.compile(rb"[\x21-\x7e]{1,%d}+" % MAX_TEXT_ID).fullmatch
#: account, length; the text follows.
_TEXT: Final = Struct("<IB")
_SIZE: Final = Struct("<I")
_WORD: Final = Struct("<Q")
_TEXTS_PER_BLOCK: Final = 4096


def number_of(text: str) -> int:
    """The number of a client order id, or 0 for a text that is not one."""
    if not text.isascii() or not _IS_TEXT(raw := text.encode()):
        return 0
    return int(raw) if _is_number(raw) else _number(raw)


def _is_number(text: bytes) -> bool:
    """Whether a text is a decimal number below 2^63."""
    # Not with zeros in front: 007 and 7 are two texts, and only one of them can be the number.
    return text.isdigit() and not text.startswith(b"0") and int(text) < FIRST_TEXT


def _number(text: bytes) -> int:
    # Every node has to find the same number.  Python's own ``hash`` differs from process to process.
    digest = _empty_hash().copy()
    digest.update(text)
    word: int = _WORD.unpack(digest.digest())[0]
    return FIRST_TEXT | word


@cache
def _empty_hash() -> blake2b:
    """To copy this takes less time than to make a hash with its size."""
    import hashlib  # noqa: PLC0415 - it loads OpenSSL, which an order book without texts does not need

    return hashlib.blake2b(digest_size=8)


def pack_text(account: int, text: str) -> bytes:
    """The record that tells the exchange a text of an account."""
    return _TEXT.pack(account, len(text)) + text.encode()


def unpack_texts(records: bytes) -> list[tuple[tuple[int, int], str]] | None:
    """((account, number), text) of each record, or None if any is malformed."""
    accounts, texts = [], []
    at, head, unpack = 0, _TEXT.size, _TEXT.unpack_from
    last = len(records) - head
    while at <= last:
        account, length = unpack(records, at)
        at += head + length
        accounts.append(account)
        texts.append(records[at - length : at])
    # Decimal numbers are their own texts, so they need no record.
    if at != len(records) or not all(map(_IS_TEXT, texts)) or any(map(_is_number, filter(bytes.isdigit, texts))):
        return None
    return [*zip(zip(accounts, map(_number, texts), strict=True), map(bytes.decode, texts), strict=True)]


def read_blocks(take: Callable[[int], bytes]) -> Iterator[bytes]:
    """The records of each block in a snapshot, which has a u32 size before it and 0 behind the last one.

    ``take(n)`` reads n bytes.
    """
    while size := _SIZE.unpack(take(_SIZE.size))[0]:
        # Before anything is read: a damaged size must not ask for gigabytes.
        if size > _TEXTS_PER_BLOCK * (_TEXT.size + MAX_TEXT_ID):
            raise ValueError(f"snapshot: a block of client ids with {size} bytes is too large")
        yield take(size)
