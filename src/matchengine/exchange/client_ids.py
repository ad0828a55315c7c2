"""Client order ids as texts, which the exchange keeps as numbers.

A text that is a decimal number below 2^63 is that number.  Any other text has a number from 2^63 on, which is made from
its hash.  The exchange remembers such texts for a while, so that reports can be read.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterator
from struct import Struct
from typing import Final

from matchengine.exchange.aged_texts import AgedTexts, Key

#: As FIX, Binance and Coinbase clients use them.
MAX_TEXT_ID: Final = 36
#: Numbers of texts begin here.
FIRST_TEXT: Final = 2**63
#: The texts of so many finished orders are remembered, at least.
REMEMBERED: Final = 65_536

#: Printable ASCII without spaces, as in symbols.
_IS_TEXT: Final = re.compile(rb"[\x21-\x7e]{1,%d}+" % MAX_TEXT_ID).fullmatch
#: To copy this takes less time than to make a hash with its size.
_new_hash: Final = hashlib.blake2b(digest_size=8).copy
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
    digest = _new_hash()
    digest.update(text)
    word: int = _WORD.unpack(digest.digest())[0]
    return FIRST_TEXT | word


def pack_text(account: int, text: str) -> bytes:
    """The record that tells the exchange a text of an account."""
    return _TEXT.pack(account, len(text)) + text.encode()


class ClientIds:
    """The texts of the accounts' latest orders, and of all open ones.

    ``is_open`` tells whether an account has an open order with a number.
    """

    def __init__(self, is_open: Callable[[int, int], bool]) -> None:
        self._is_open = is_open
        self._texts = AgedTexts()

    def restored(self, blocks: Iterator[bytes]) -> ClientIds:
        """Those of a snapshot; ValueError for any that cannot be."""
        ids = ClientIds(self._is_open)
        for block in blocks:
            found = _split(block)
            expected = len(ids._texts) + len(found or ())
            ids._texts.add(found or ())
            if found is None or len(ids._texts) != expected:
                raise ValueError("snapshot: a block has an invalid or repeated client id")
        return ids

    def add(self, records: bytes) -> bool:
        """Learn texts; False, and no change, if the records are malformed."""
        found = _split(records)
        if found is None:
            return False
        self._texts.add(found)
        self._forget(len(found))
        return True

    def _forget(self, added: int) -> None:
        """Drop the oldest texts, but for those of open orders."""
        # Twice as many as have come, so that this ends soon and gets on even if most are open.
        oldest = self._texts.take_oldest(min(len(self._texts) - REMEMBERED, 2 * added))
        is_open = self._is_open
        self._texts.add([(key, text) for key, text in oldest if is_open(*key)])

    def text(self, account: int, number: int) -> str:
        """The text of a client order id, or "" if it is not known any more."""
        if number < FIRST_TEXT:
            return str(number) if number else ""
        return self._texts.get((account, number)).decode()

    def blocks(self) -> Iterator[bytes]:
        """All texts as they are now, as snapshots have them."""
        texts: list[tuple[Key, bytes]] = []
        # Piece by piece, because no other thread can run while a list is made.
        for some in self._texts.spans():
            texts += some
        return _blocks(texts)


def _split(records: bytes) -> list[tuple[Key, bytes]] | None:
    """The key and the text of each record, or None if any is malformed."""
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
    return [*zip(zip(accounts, map(_number, texts), strict=True), texts, strict=True)]


def _blocks(texts: list[tuple[Key, bytes]]) -> Iterator[bytes]:
    for start in range(0, len(texts), _TEXTS_PER_BLOCK):
        some = texts[start : start + _TEXTS_PER_BLOCK]
        block = b"".join([_TEXT.pack(account, len(text)) + text for (account, _), text in some])
        yield _SIZE.pack(len(block)) + block
    yield _SIZE.pack(0)


def read_blocks(take: Callable[[int], bytes]) -> Iterator[bytes]:
    """The records of each block that :meth:`ClientIds.blocks` has written; ``take`` reads so many bytes."""
    while size := _SIZE.unpack(take(_SIZE.size))[0]:
        # Before anything is read: a damaged size must not ask for gigabytes.
        if size > _TEXTS_PER_BLOCK * (_TEXT.size + MAX_TEXT_ID):
            raise ValueError(f"snapshot: a block of client ids with {size} bytes is too large")
        yield take(size)
