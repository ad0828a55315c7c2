"""Runs an engine's recorder: through batches, into and out of snapshots, and from what the books know."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, REPORT_BYTES, Attributes, ReportRecord
from matchengine.exchange.full_reports import MAX_FULL_BYTES, ORDER_STATUS, WAITS, FullReport
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.recorder import LACKS_FILLS, RECORDED_ORDER, RecordedOrder, Recorder, unpack_recorded
from matchengine.exchange.snapshot import encode_recorded
from matchengine.exchange.types import OrderFlag, OrdStatus, OrdType, TimeInForce, Trail

#: The compiled recorder, if there is one.
BestRecorder: type[Recorder]
try:
    from matchengine.exchange import fast_recorder
except ImportError:
    BestRecorder = Recorder
else:
    BestRecorder = fast_recorder.Recorder

#: The full reports for so many bytes of reports have at most 1 MiB.
_PIECE_BYTES: Final = 2**20 // MAX_FULL_BYTES * REPORT_BYTES
_NOT_SOUND: Final = "the recorder is not sound: a batch ended in the middle"


class Recording:
    """``full_reports``, ``sequences`` and ``notices`` are those of the last batch, until the engine hands them out.

    ``seeds`` are records that take the place of what is known of all open orders; the kernel waits until they are in.
    After a batch that is not finished, the recorder may be behind the kernel: every later call raises RuntimeError.
    """

    __slots__ = ("_is_changing", "full_reports", "notices", "recorder", "seeds", "sequences")

    def __init__(self, recorder: Recorder) -> None:
        self.recorder = recorder
        self.full_reports: tuple[bytes, ...] = ()
        self.sequences: list[tuple[int, int, int]] = []
        self.notices: tuple[bytes, ...] = ()
        self.seeds: Iterator[bytes] | None = None
        self._is_changing = False

    # --- a batch -----------------------------------------------------------------------------

    def begin(self, orders: bytes, level: int, index: int, time: int, text: Callable[[int, int], str]) -> None:
        """As :meth:`Recorder.begin`, before the kernel changes anything."""
        if self._is_changing:
            raise RuntimeError(_NOT_SOUND)
        self._is_changing = True
        self.recorder.begin(orders, level, index, time, text)

    def record(self, notices: tuple[bytes, ...], answer: tuple[bytes, ...]) -> Iterator[None]:
        """End the batch with its reports; it yields between two chunks of them."""
        made: list[bytes] = []
        for chunks in (notices, answer):
            for place, chunk in enumerate(chunks):
                # Of several chunks, the first one is only the header.
                if place > 1:
                    yield
                for start in range(0 if place else ANSWER_HEADER_BYTES, len(chunk), _PIECE_BYTES):
                    end = min(start + _PIECE_BYTES, len(chunk))
                    made.append(self.recorder.record(chunk, start, end, chunks is notices))
        self.notices, self.full_reports, self.sequences = notices, tuple(made), self.recorder.finish()
        self._is_changing = False

    def record_few(self, answer: bytes) -> None:
        """The same at once, for a short answer without notices."""
        made = self.recorder.record(answer, ANSWER_HEADER_BYTES, len(answer), False)
        self.notices, self.full_reports, self.sequences = (), (made,) if made else (), self.recorder.finish()
        self._is_changing = False

    # --- open orders -------------------------------------------------------------------------

    def seed_more(self) -> bool:
        """Take in some seeds; False if none were left."""
        if self.seeds is not None:
            if (records := next(self.seeds, None)) is None:
                self.seeds = None
            else:
                self.recorder.load_orders(records)
        return self.seeds is not None

    def settle(self) -> None:
        """Take in all seeds, so that the recorder can be read."""
        if self._is_changing:
            raise RuntimeError(_NOT_SOUND)
        self._is_changing = True
        while self.seed_more():
            pass
        self._is_changing = False

    def snapshot(self) -> Iterator[bytes]:
        """The open orders at the time of this call, as snapshots have them."""
        self.settle()
        return encode_recorded(self.recorder.freeze())

    def restore(self, blocks: Iterable[bytes], find: Callable[[int], int], count: int) -> None:
        """Take in the orders of a snapshot; ValueError unless they are the ``count`` ones that ``find`` finds."""
        last = 0
        for block in blocks:
            ids = self.recorder.load_orders(block)
            if not all(map(operator.lt, [last, *ids], ids)) or ids[-1] >= 2**63 or not all(map(find, ids)):
                raise ValueError(f"snapshot: the recorded orders behind {last} are not open orders by their ids")
            last = ids[-1]
        if len(self.recorder) != count:
            raise ValueError(f"snapshot: {len(self.recorder)} of {count} open orders are recorded")

    def status(self, order: OpenOrder, index: int, text: Callable[[int, int], str]) -> FullReport:
        """See :meth:`MatchingEngine.order_status`."""
        self.settle()
        (recorded,) = unpack_recorded(self.recorder.order(order.order_id))
        report = ReportRecord(
            ORDER_STATUS, OrdStatus.PARTIALLY_FILLED if order.cum_qty else OrdStatus.NEW, order.side,
            instrument=order.instrument, account=order.account, order_id=order.order_id, cl_ord_id=order.cl_ord_id,
            price=order.price, leaves_qty=order.leaves_qty, cum_qty=order.cum_qty,
        )  # fmt: skip
        text_id = text(order.account, order.cl_ord_id) if order.cl_ord_id >= FIRST_TEXT else ""
        return recorded.completed(report, index, recorded.update_time, text_id=text_id)


def plain_seeds(orders: Iterable[tuple[int, int, int]]) -> bytes:
    """The records of limit orders without attributes, from their (id, leaves, cum)."""
    pack, how = RECORDED_ORDER.pack, (int(OrdType.LIMIT), int(TimeInForce.GTC), 0)
    return b"".join([pack(number, leaves + cum, 0, 0, cum and LACKS_FILLS, *how) for number, leaves, cum in orders])


def seed_of(order: OpenOrder, partner: OpenOrder | None) -> bytes:
    """The record of any open order, with what the books know of it."""
    attributes = Attributes(
        trail=(Trail.TICKS if order.trail > 0 else Trail.PERCENT) if order.trail else Trail.PRICE,
        peg=order.peg,
        peg_offset=order.peg_offset,
        stop_price=abs(order.trail) or order.stop_price,
        display_quantity=order.display,
        expire_time=order.expire_time if order.time_in_force == TimeInForce.GTD else 0,
        # It is the later one of two that has named the other.
        oco_leg=partner.cl_ord_id if partner is not None and partner.order_id < order.order_id else 0,
    )
    ord_type = (OrdType.STOP_LIMIT if order.price else OrdType.STOP) if order.stop_price else OrdType.LIMIT
    flags = order.self_trade * OrderFlag.SELF_TRADE | (WAITS if order.stop_price else 0)
    return RecordedOrder(
        order.order_id, order.leaves_qty + order.cum_qty, 0, 0, ord_type, order.time_in_force, flags,
        None if order.cum_qty else 0, None if attributes == Attributes() else attributes,
    ).pack()  # fmt: skip
