"""What the journal does for each record, in plain Python.  ``fast_loops.pyx`` has equal results.

Rules of this file.  Bytes may come from a disk or a peer: what is not whole records raises ValueError.

*Packing* works on 64-bit words.  A word is predicted by the last one that was not 0 at the same place of a record::

    packed = u32 words | a code of 4 bits for each word, the lower half of a byte first | the bytes of differences

The codes 0 to 8 are the number of bytes of the difference (zigzag, little-endian), 9 says that the word is 0, and 10 to
15 that the difference is 1 to 6.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from struct import pack
from typing import Final

from matchengine.exchange.codec import REPORT_BYTES
from matchengine.exchange.full_reports import (
    MIN_FULL_BYTES,
    SEARCH_FIELDS,
    SIZE_AT,
    FullReport,
    moved_assets,
    unpack_full_reports,
)
from matchengine.exchange.layout import BOOK_UPDATE, TRADE
from matchengine.exchange.movements import movements as movements_of
from matchengine.exchange.types import MAX_INT64, ExecType, Side, UpdateAction
from matchengine.venue.journal.records import (
    ACCOUNT,
    ANY,
    BOOKS,
    BOUNDS,
    CLIENT_ID,
    FILLS,
    INSTRUMENT,
    MARK,
    OLD_ORDER,
    PARTITIONS,
    REPORTS,
    TRADES,
    UNNUMBERED,
    Encoded,
    Match,
    Step,
)

#: The longest record, in words.
_MAX_WORDS: Final = 64
_MASK: Final = 2**64 - 1
_ZERO: Final = 9
_TRADED: Final = frozenset(map(int, (UpdateAction.TRADED, UpdateAction.CROSSED, UpdateAction.UNSEEN)))
#: The reports by which an order gets a client id, or fails to.
_NAMING: Final = frozenset(map(int, (ExecType.NEW, ExecType.REPLACED, ExecType.REJECTED)))
_NEW: Final = int(ExecType.NEW)
_FILL: Final = int(ExecType.TRADE)
_BUST: Final = int(ExecType.TRADE_CANCEL)
#: The bytes of a report that have its ``command``.
_COMMAND: Final = range(4, 8)


def split(records: bytes, column: int = REPORTS) -> list[bytes]:
    """Each record of a column."""
    found, at = [], 0
    while at < len(records):
        found.append(records[at : at + _size_at(records, at, column)])
        at += len(found[-1])
    return found


def _size_at(records: bytes, at: int, column: int) -> int:
    size = MARK.size
    if column == REPORTS:
        size = _report_bytes(int.from_bytes(records[at + SIZE_AT : at + SIZE_AT + 2], "little"))
    if at + size > len(records):
        raise ValueError("the bytes are not whole records")
    return size


def _report_bytes(size: int) -> int:
    if size % 8 or not MIN_FULL_BYTES <= size <= 8 * _MAX_WORDS:
        raise ValueError("the bytes are not whole records")
    return size


def _key(record: bytes, column: int) -> int:
    if column != REPORTS:
        return int(MARK.unpack(record)[0])
    _, _, account, _, _, _, sequence, _, _ = SEARCH_FIELDS.unpack_from(record)
    return int(account) if sequence else UNNUMBERED


def _trade_id(report: bytes) -> int:
    return SEARCH_FIELDS.unpack_from(report)[5] if report[0] == _FILL else 0


def _position(record: bytes, column: int) -> tuple[int, ...]:
    """The sequence, index and time of a report or a mark; empty for a book update."""
    if column == REPORTS:
        return SEARCH_FIELDS.unpack_from(record)[6:]
    return () if record[0] else MARK.unpack(record)[2:]


# --- packing -------------------------------------------------------------------------------


def pack_words(records: bytes, stride: int) -> bytes:
    """Pack records of ``stride`` words each, or full reports if that is 0."""
    if len(records) % (8 * (stride or 1)):
        raise ValueError("the bytes are not whole records")
    size = 8 * stride
    each = [records[at : at + size] for at in range(0, len(records), size)] if stride else split(records)
    predicted, codes, differences = [0] * _MAX_WORDS, bytearray(), bytearray()
    for record in each:
        for place, word in enumerate(memoryview(record).cast("Q")):
            if not word:
                codes.append(_ZERO)
                continue
            difference = word - predicted[place] & _MASK
            predicted[place] = word
            if not difference:
                codes.append(0)
            elif difference <= 6:
                codes.append(_ZERO + difference)
            else:
                zigzag = (difference << 1 ^ -(difference >> 63)) & _MASK
                codes.append((zigzag.bit_length() + 7) // 8)
                differences += zigzag.to_bytes(codes[-1], "little")
    pairs = zip(codes[::2], codes[1::2] + b"\0", strict=False)
    return len(codes).to_bytes(4, "little") + bytes([low | high << 4 for low, high in pairs]) + differences


def unpack_words(packed: bytes, stride: int) -> bytes:
    """The argument of :func:`pack_words`."""
    count = int.from_bytes(packed[:4], "little")
    at = 4 + (count + 1) // 2
    if at > len(packed):
        raise ValueError("the bytes are not packed records")
    predicted, words, place, size = [0] * _MAX_WORDS, [], 0, stride
    for number in range(count):
        code = packed[4 + number // 2] >> 4 * (number % 2) & 15
        if code > _ZERO:
            predicted[place] = predicted[place] + code - _ZERO & _MASK
        elif 0 < code < _ZERO:
            zigzag = int.from_bytes(packed[at : at + code], "little")
            predicted[place] = predicted[place] + (zigzag >> 1 ^ -(zigzag & 1)) & _MASK
            at += code
        words.append(0 if code == _ZERO else predicted[place])
        if not stride and place == SIZE_AT // 8:
            size = _report_bytes(words[-1] & 0xFFFF) // 8
        place = 0 if place + 1 == size else place + 1
    if place or at != len(packed):
        raise ValueError("the bytes are not packed records")
    return pack(f"<{count}Q", *words)


def interleave(blocks: list[bytes], order: bytes, column: int) -> bytes:
    """The records of an :class:`Encoded` column in the order of the log."""
    stride = 0 if column == REPORTS else MARK.size // 8
    records = [record for block in blocks for record in split(unpack_words(block, stride), column)]
    runs = [iter([*run]) for _, run in groupby(records, lambda record: _key(record, column))]
    ranks = memoryview(unpack_words(order, 1)).cast("Q")
    found = [next(runs[rank], b"") if rank < len(runs) else b"" for rank in ranks]
    if len(found) != len(records) or not all(found):
        raise ValueError("the order is not that of the records")
    return b"".join(found)


# --- terms ---------------------------------------------------------------------------------


def term(kind: int, key: int, value: int = 0) -> int:
    """The hash of a term, of a kind in :mod:`records`."""
    return _mix(_mix(kind << 40 | key) ^ value)


def _mix(word: int) -> int:
    # The finalizer of SplitMix64.
    word = (word ^ word >> 30) * 0xBF58476D1CE4E5B9 & _MASK
    word = (word ^ word >> 27) * 0x94D049BB133111EB & _MASK
    return word ^ word >> 31


def partition(hashes: bytes) -> list[bytes]:
    """The fingerprints of hashes, which are their upper halves, in the partitions that their lowest bits name."""
    found = [bytearray() for _ in range(PARTITIONS)]
    for at in range(0, len(hashes) - 7, 8):
        found[hashes[at] % PARTITIONS] += hashes[at + 4 : at + 8]
    return [*map(bytes, found)]


# --- runs ----------------------------------------------------------------------------------


class Runs:
    """The records of a column in memory, by key.  One thread may add while others read.

    The ids are those of :class:`Summary`, in a column of reports.
    """

    def __init__(self, column: int) -> None:
        self._column = column
        self._runs: dict[int, list[bytes]] = {}
        #: The key and the record, in the order of the log.
        self._log: list[tuple[int, bytes]] = []
        self.first_order_id = self.first_trade_id = self.last_trade_id = 0

    def add(self, chunks: tuple[bytes, ...]) -> int:
        """Add the next records of the log, and return their size.  A reader finds all of them in a run, or none."""
        added: dict[int, list[bytes]] = {}
        for record in [record for chunk in chunks for record in split(chunk, self._column)]:
            key = _key(record, self._column)
            added.setdefault(key, []).append(record)
            self._log.append((key, record))
            if self._column == REPORTS and key != UNNUMBERED:
                order_id, trade_id = self._ids(record)
                if record[0] == _NEW and not self.first_order_id:
                    self.first_order_id = order_id
                self.first_trade_id = self.first_trade_id or trade_id
                self.last_trade_id = max(self.last_trade_id, trade_id)
        for key, records in added.items():
            self._runs.setdefault(key, []).extend(records)
        return sum(map(len, chunks))

    def count(self, key: int) -> int:
        """The number of records in a run, or of all."""
        return len(self._log if key == ANY else self._runs.get(key, ()))

    def seek(self, key: int, sequence: int, index: int) -> int:
        """The place in a run of the first report or mark that has at least this sequence and this index."""
        run = self._runs.get(key, [])
        low, high = 0, len(run)
        while low < high:
            place = middle = (low + high) // 2
            # Not below ``low``, so that the updates of a long step are passed once.
            while not (position := _position(run[place], self._column)) and place > low:
                place -= 1
            if position and position[0] >= sequence and position[1] >= index:
                high = place
            else:
                low = middle + 1
        return low

    def read(self, key: int, start: int, stop: int) -> bytes:
        """The records of a run, or all, between two places.  Updates are where their mark is."""
        if key == ANY:
            return b"".join([record for _, record in self._log[start:stop]])
        run = self._runs.get(key, [])
        stop = min(stop, len(run))
        # The pieces inside a long step are empty, and none of them may look for its end.
        start = self._next_start(run, start, stop)
        return b"".join(run[start : self._next_start(run, stop, len(run))]) if start < stop else b""

    def _next_start(self, run: list[bytes], place: int, end: int) -> int:
        while self._column != REPORTS and place < end and run[place][0]:
            place += 1
        return place

    def changed(self, index: int) -> set[int]:
        """The keys that have a report or a mark behind a log index."""
        found = set()
        for key, record in reversed(self._log):
            if position := _position(record, self._column):
                if position[1] <= index:
                    break
                found.add(key)
        return found

    def encode(self, block_bytes: int) -> Encoded:
        """The column for a segment.  Nothing may be added from now on."""
        ranks = {key: rank for rank, key in enumerate(sorted(self._runs))}
        blocks: list[list[bytes]] = []
        size = block_bytes
        for key in ranks:
            for record in self._runs[key]:
                if not blocks or (size >= block_bytes and _position(record, self._column)):
                    blocks.append([])
                    size = 0
                blocks[-1].append(record)
                size += len(record)
        terms = [each for key in ranks for each in self._terms(key)]
        return Encoded(
            [pack_words(b"".join(block), 0 if self._column == REPORTS else MARK.size // 8) for block in blocks],
            b"".join(map(self._bounds, blocks)),
            pack_words(pack(f"<{len(self._log)}Q", *[ranks[key] for key, _ in self._log]), 1),
            pack(f"<{len(terms)}Q", *terms),
        )

    def _ids(self, record: bytes) -> tuple[int, int]:
        """The order id of a report, and the trade id of a report or an update; otherwise 0."""
        if self._column == REPORTS:
            return SEARCH_FIELDS.unpack_from(record)[3], _trade_id(record)
        return 0, BOOK_UPDATE.unpack(record)[7] if record[0] in _TRADED else 0

    def _bounds(self, block: list[bytes]) -> bytes:
        positions = [position for record in block if (position := _position(record, self._column))]
        times = [time for _, _, time in positions]
        order_ids, trade_ids = zip((0, 0), *map(self._ids, block), strict=True)
        return BOUNDS.pack(
            _key(block[0], self._column),
            _key(block[-1], self._column),
            *(positions[-1][:2] if positions else (0, 0)),
            min(times, default=MAX_INT64),
            max(times, default=-MAX_INT64),
            max(order_ids),
            max(trade_ids),
        )

    def _terms(self, key: int) -> Iterator[int]:
        run, is_reports = self._runs[key], self._column == REPORTS
        yield term(ACCOUNT if is_reports else INSTRUMENT, key)
        has_trades = False
        for record in run:
            if is_reports:
                exec_type, _, account, order_id, cl_ord_id, *_ = SEARCH_FIELDS.unpack_from(record)
                is_old = key != UNNUMBERED and order_id and not 0 < self.first_order_id <= order_id
                if is_old:
                    yield term(OLD_ORDER, 0, order_id & _MASK)
                if is_old or exec_type in _NAMING:
                    yield term(CLIENT_ID, account, cl_ord_id)
            if not has_trades and self._ids(record)[1]:
                has_trades = True
                yield term(FILLS if is_reports else TRADES, key)


# --- reading -------------------------------------------------------------------------------


def _is_within(match: Match, sequence: int, index: int, time: int) -> bool:
    return (
        sequence >= match.first_sequence
        and match.first_index <= index <= match.last_index
        and match.first_time <= time <= match.last_time
    )


def _moves(report: bytes, asset: int) -> bool:
    assets = moved_assets(report)
    return bool(assets) if asset == ANY else asset in assets


def select(records: bytes, match: Match) -> bytes:
    """The reports that match."""
    found = []
    for record in split(records):
        exec_type, instrument, account, order_id, cl_ord_id, _, sequence, index, time = SEARCH_FIELDS.unpack_from(
            record
        )
        if (
            (match.key in (ANY, account) if sequence else match.key == UNNUMBERED)
            and _is_within(match, sequence, index, time)
            and match.first_trade_id <= _trade_id(record) <= match.last_trade_id
            and match.first_order_id <= order_id <= match.last_order_id
            and match.account in (ANY, account)
            and match.exec_type in (ANY, exec_type)
            and match.cl_ord_id in (0, cl_ord_id)
            and (not match.instruments or any(match.instruments[instrument : instrument + 1]))
            and (match.asset is None or _moves(record, match.asset))
        ):
            found.append(record)
    return b"".join(found)


def last_before(records: bytes, size: int) -> tuple[int, int]:
    """Where the last report begins and ends that begins within the first ``size`` bytes, or the first one."""
    start = end = 0
    while not end or end < min(size, len(records)):
        start, end = end, end + _size_at(records, end, REPORTS)
    return start, end


def last_of_orders(records: bytes, last: dict[int, bytes]) -> None:
    """Replace the value of each order id in ``last`` by the last of the reports that tells the state of that order."""
    for record in split(records):
        if (order_id := SEARCH_FIELDS.unpack_from(record)[3]) in last and record[0] != _BUST:
            last[order_id] = record


def unpacked(records: bytes) -> list[FullReport]:
    """The full reports in whole records."""
    return list(unpack_full_reports(records))


def movements(records: bytes, asset: int = ANY) -> bytes:
    """The packed movements of full reports, in one asset or in all."""
    rows = (row for report in unpack_full_reports(records) for row in movements_of(report))
    return b"".join([row.pack() for row in rows if asset in (ANY, row.asset)])


def completed(records: bytes, start: int, short: bytes) -> tuple[bytes, int, int]:
    """The full forms of short reports, in their order, as far as the records from the byte ``start`` on have them.

    Each keeps the ``command`` of its short form.  Also returns their number, and where the search has stopped.
    """
    if not 0 <= start <= len(records):
        raise ValueError("the bytes are not whole records")
    found: list[bytes] = []
    wanted = short[:REPORT_BYTES]
    while start < len(records) and len(wanted) == REPORT_BYTES:
        end = start + _size_at(records, start, REPORTS)
        is_same_kind = records.startswith(wanted[: _COMMAND.start], start)
        if is_same_kind and records.startswith(wanted[_COMMAND.stop :], start + _COMMAND.stop):
            found.append(wanted + records[start + REPORT_BYTES : end])
            wanted = short[len(found) * REPORT_BYTES : (len(found) + 1) * REPORT_BYTES]
        start = end
    return b"".join(found), len(found), start


def instruments_in(records: bytes) -> tuple[set[int], list[bytes]]:
    """The numbers of the instruments that full reports name, and the reports that name none."""
    numbers: set[int] = set()
    others = []
    for record in split(records):
        if number := SEARCH_FIELDS.unpack_from(record)[1]:
            numbers.add(number)
        else:
            others.append(record)
    return numbers, others


def steps(records: bytes, match: Match) -> list[Step]:
    """The matching steps in records of books, with their book updates."""
    found: list[tuple[Sequence[int], list[bytes]]] = []
    is_wanted = False
    for record in split(records, BOOKS):
        if _key(record, BOOKS) != match.key:
            is_wanted = False
        elif not record[0]:
            mark = MARK.unpack(record)[1:]
            if is_wanted := _is_within(match, *mark[1:]):
                found.append((mark, []))
        elif is_wanted:
            found[-1][1].append(record)
    return [Step(mark[0], mark[1], mark[2], mark[3], b"".join(updates)) for mark, updates in found]


def trades(records: bytes, match: Match) -> bytes:
    """The matching trades in records of books, packed as everyone may see them."""
    found = []
    for step in steps(records, match):
        for action, side, _, _, _, price, quantity, trade_id in BOOK_UPDATE.iter_unpack(step.records):
            if action in _TRADED and match.first_trade_id <= trade_id <= match.last_trade_id:
                # The update has the side of the order that was in the book.  In an auction, both were.
                taker = 0 if action == UpdateAction.CROSSED else Side.BUY + Side.SELL - side & 0xFF
                found.append(TRADE.pack(trade_id & _MASK, price, quantity, step.index & _MASK, step.time, taker))
    return b"".join(found)


def fold(packed: bytes, interval: int, origin: int) -> list[list[int]]:
    """The fields of a candle, without its instrument, for each stretch of trades that lie in one interval."""
    if len(packed) % TRADE.size:
        raise ValueError("the bytes are not whole records")
    found = []
    for time, stretch in groupby(TRADE.iter_unpack(packed), lambda trade: trade[4] - (trade[4] - origin) % interval):
        each = [*stretch]
        prices = [trade[1] for trade in each]
        candle = [time, prices[0], max(prices), min(prices), prices[-1], len(each), each[0][0], each[-1][0]]
        for some in (each, [trade for trade in each if trade[5] == Side.BUY]):
            candle += sum(trade[2] for trade in some), sum(trade[1] * trade[2] for trade in some)
        found.append(candle)
    return found
