"""Files in Databento's binary format, DBN.  ``dbn.pxd`` lets Cython compile it.

After the metadata come records of any types, each of which begins with its length in words of four bytes.  Only those
of the schema ``mbo`` are read.  The metadata may repeat, as in files that were joined.
"""

from collections.abc import Mapping
from typing import Final

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.files import StreamedFile, pieces_of
from matchengine.readers.recordings.databento_rows import (
    ORDER_BY_ORDER,
    RAW_DECIMALS,
    Recording,
    Row,
    parse_action,
    parse_side,
    parse_time,
)
from matchengine.readers.recordings.dbn_metadata import split_metadata, symbols_in
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID
from matchengine.readers.table_cells import ParsedCells
from matchengine.readers.table_reader import integer

_WORD_BYTES: Final = 4
#: The first three bytes of metadata.  No record has the type that they would mean.
_MAGIC: Final = b"DBN"
_MAGIC_BITS: Final = int.from_bytes(_MAGIC, "little")
#: The words of a record.  The first has its length, its type and the publisher.
_INSTRUMENT_ID: Final = 1
_TS_EVENT: Final = 2
_HEADER_WORDS: Final = 4
_ORDER_ID: Final = 4
_PRICE: Final = 6
_SIZE: Final = 8
#: The flags, the channel, the action and the side.
_CODES: Final = 9
_TS_RECV: Final = 10
_SEQUENCE: Final = 13
#: The records of a live session may have a further time behind these.
_ORDER_WORDS: Final = 14
_NO_PRICE: Final = MAX_INT64
_MAX_TIME_NS: Final = MAX_INT64
_SIGN_BIT: Final = 0x8000_0000
_WORD_VALUES: Final = 0x1_0000_0000


class DbnRecording(Recording):
    """The rows of a DBN file; raises InputError.  A row is added with its price in billionths."""

    def __init__(self, file: StreamedFile, instrument_id: int | None) -> None:
        Recording.__init__(self, file.path, "record", instrument_id)
        self._tick = 10**RAW_DECIMALS
        self._order_type = ORDER_BY_ORDER
        self._max_order_id = MAX_ORDER_ID
        self._metadata: list[bytes] = []
        self._records = 0
        self._has_orders = False
        self._times = ParsedCells("ts_recv", parse_time)
        self._order_ids = ParsedCells("order_id", integer(str, 0, MAX_ORDER_ID))
        self._actions = _Letters(ParsedCells("action", parse_action))
        self._sides = _Letters(ParsedCells("side", parse_side))
        self._read(file)
        if self._records and not self._has_orders:
            raise InputError(
                f"{self.path}: none of its {self._records:,} records has the rtype {ORDER_BY_ORDER}; "
                "only the schema mbo has single orders"
            )
        self.close()

    def _read(self, file: StreamedFile) -> None:
        rest = b""
        with file.reading() as read:
            for piece in pieces_of(read):
                rest = self._take_records(rest + piece)
                while rest.startswith(_MAGIC):
                    metadata, rest = split_metadata(self.path, rest, read)
                    self._metadata.append(metadata)
                    rest = self._take_records(rest)
        if rest:
            raise self.error("the file ends within it, so it is truncated; download it again", self._records + 1)

    def _take_records(self, data: bytes) -> bytes:
        """Take the whole records with which ``data`` begins, and return the rest."""
        count = len(data) // _WORD_BYTES
        self._words = memoryview(data)[: count * _WORD_BYTES].cast("I")
        start = 0
        while start < count:
            header = self._words[start]
            length = header & 0xFF
            if header & 0xFF_FFFF == _MAGIC_BITS or start + length > count:
                break
            self._records += 1
            is_order = header >> 8 & 0xFF == self._order_type
            min_length = _ORDER_WORDS if is_order else _HEADER_WORDS
            if length < min_length:
                raise self.error(
                    f"its length of {length * _WORD_BYTES} bytes is below {min_length * _WORD_BYTES}, "
                    "so the file is damaged; download it again",
                    self._records,
                )
            if is_order:
                self._has_orders = True
                if self.wants(self._words[start + _INSTRUMENT_ID]):
                    try:
                        row = self._row_at(start)
                    except ValueError as error:
                        raise self.error(str(error), self._records) from None
                    self.add(row, header >> 16)
            start += length
        return data[start * _WORD_BYTES :]

    def _row_at(self, start: int) -> Row:
        codes = self._words[start + _CODES]
        row = Row.__new__(Row)
        row.position = self._records
        row.flags = codes & 0xFF
        row.time_ns = self._unsigned_at(start + _TS_RECV, _MAX_TIME_NS, self._times)
        row.event_time = self._signed_at(start + _TS_EVENT)
        row.sequence = self._words[start + _SEQUENCE]
        row.action = self._actions.letter(codes >> 16 & 0xFF)
        row.side = self._sides.letter(codes >> 24)
        row.price = self._signed_at(start + _PRICE)
        row.has_price = row.price != _NO_PRICE
        row.quantity = self._words[start + _SIZE]
        row.order_id = self._unsigned_at(start + _ORDER_ID, self._max_order_id, self._order_ids)
        if row.has_price and row.has_order():
            while row.price % self._tick:
                self._tick //= 10
                self.decimals += 1
        return row

    def _signed_at(self, place: int) -> int:
        high = self._words[place + 1]
        return ((high ^ _SIGN_BIT) - _SIGN_BIT) * _WORD_VALUES + self._words[place]

    def _unsigned_at(self, place: int, high: int, parsed: ParsedCells) -> int:
        """A number up to ``high``.  Any other goes to the parser of its column in CSV, which has the error."""
        number = self._signed_at(place)
        if not 0 <= number <= high:
            number = parsed[str(int.from_bytes(self._words[place : place + 2], "little"))]
        return number

    def symbols(self) -> Mapping[int, str]:
        """See :class:`Recording`."""
        return {number: symbol for metadata in self._metadata for number, symbol in symbols_in(metadata).items()}

    def ticks_of(self, price: int) -> int:
        """See :class:`Recording`."""
        ticks = price // self._tick
        return ticks if ticks * self._tick == price else 0


class _Letters:
    """The letters of a column, by the byte that stands for them."""

    def __init__(self, parsed: ParsedCells) -> None:
        self._parsed = parsed
        self._known = [""] * 256

    def letter(self, byte: int) -> str:
        known = self._known[byte]
        if not known:
            known = self._known[byte] = chr(self._parsed[chr(byte)])
        return known
