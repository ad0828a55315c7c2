"""The exchange as a state machine for the log."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, final

from matchengine.errors import NewerVersionError
from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.layout import KIND_ORDERS, NewerLayoutError, few_orders
from matchengine.exchange.matching_engine import BatchExecution, MatchingEngine
from matchengine.replication.contracts.state_machine import Execution, finish
from matchengine.replication.raft.types import Entry
from matchengine.venue.feeds.history import (
    HISTORY_BATCHES,
    HISTORY_BYTES,
    AppliedBatch,
    BegunPhase,
    History,
    PhaseChanges,
)
from matchengine.venue.feeds.positions import Bookings, changed_bookings


class ExchangeStateMachine:
    """A StateMachine whose commands are packed batches; reads go to ``engine`` directly."""

    newest_level: Final = NEWEST_LEVEL

    def __init__(self, seed: int = 0, *, is_recorded: bool = False) -> None:
        """As :class:`MatchingEngine`; the cluster's feature level comes with the entries."""
        self.engine = MatchingEngine(seed, level=0, is_recorded=is_recorded)

    def apply(self, entries: Sequence[Entry]) -> list[bytes]:
        """Execute the batch of each entry, at the leader's stamp."""
        return [b"".join(finish(self.begin(entry))) for entry in entries]

    def begin(self, entry: Entry) -> Execution:
        """See :meth:`MatchingEngine.begin`."""
        return self._begin(entry)

    def _begin(self, entry: Entry) -> BatchExecution:
        engine = self._engine_at(entry.level)
        granted = engine.grants.visible_to(entry.data, entry.client, entry.level)
        # A node stops on NewerVersionError instead of treating it as a fault of the machine.
        try:
            return engine.begin(self._screened(entry), entry.appended_at, granted)
        except NewerLayoutError as error:
            raise NewerVersionError(str(error)) from error

    def _engine_at(self, level: int) -> MatchingEngine:
        if level != self.engine.level:
            self.engine.raise_level(level)
        return self.engine

    def _screened(self, entry: Entry) -> bytes:
        """The batch of an entry, whose sender may not act for every account from level 2 on."""
        return self.engine.grants.screened(entry.data, entry.client, entry.level) if entry.level > 1 else entry.data

    def snapshot(self) -> Iterator[bytes]:
        """See :meth:`MatchingEngine.snapshot`."""
        return self.engine.snapshot()

    def bytes_to_copy(self) -> int:
        """See :meth:`MatchingEngine.bytes_to_copy`."""
        return self.engine.bytes_to_copy()

    def restore(self, chunks: Iterable[bytes]) -> None:
        """See :meth:`MatchingEngine.restore`."""
        self.engine.restore(chunks)

    def state_hash(self) -> bytes:
        """See :meth:`MatchingEngine.state_hash`."""
        return self.engine.state_hash()

    def begin_state_hash(self) -> Callable[[], bytes]:
        """See :meth:`MatchingEngine.begin_state_hash`."""
        return self.engine.begin_state_hash()


@final
class RecordedExchange(ExchangeStateMachine):
    """An exchange that can be followed: ``history`` gets every batch of orders that it executes."""

    def __init__(
        self, seed: int = 0, history_bytes: int = HISTORY_BYTES, history_batches: int = HISTORY_BATCHES
    ) -> None:
        """``seed`` as in :class:`MatchingEngine`; the others are the limits of :class:`History`."""
        super().__init__(seed, is_recorded=True)
        self.history = History(history_bytes, history_batches)
        self.bookings = Bookings()
        self.phases = PhaseChanges()

    def begin(self, entry: Entry) -> Execution:
        """See :meth:`MatchingEngine.begin`."""
        self.history.is_current = False
        self.phases.reach(entry.index - 1)
        changed = changed_bookings(entry.data, self.engine)
        return _RecordedExecution(self, entry.index, self._begin(entry), changed)

    def begin_or_answer(self, entry: Entry) -> bytes | Execution:
        """See :class:`matchengine.replication.contracts.state_machine.Prompt`."""
        engine = self.engine
        if not few_orders(entry.data) or entry.level != engine.level:
            return self.begin(entry)
        self.history.is_current = False
        self.phases.reach(entry.index - 1)
        granted = engine.grants.visible_to(entry.data, entry.client, entry.level)
        begun = engine.begin_few(self._screened(entry), entry.appended_at, granted)
        if isinstance(begun, BatchExecution):
            return _RecordedExecution(self, entry.index, begun, set())
        answer, updates = begun
        self.history.add(AppliedBatch(entry.index, engine.time, (), (answer,), updates))
        return answer if granted is None else engine.for_sender(answer, granted)

    def restore(self, chunks: Iterable[bytes]) -> None:
        """See :meth:`MatchingEngine.restore`."""
        self.history.is_current = False
        self.phases = PhaseChanges(is_restored=True)
        super().restore(chunks)
        self.history.restored(self.engine.time)


class _RecordedExecution:
    """See :class:`matchengine.replication.contracts.state_machine.Execution`."""

    __slots__ = ("_changed_bookings", "_exchange", "_execution", "_index")

    def __init__(
        self, exchange: RecordedExchange, index: int, execution: BatchExecution, changed_bookings: set[int]
    ) -> None:
        self._exchange = exchange
        self._index = index
        self._execution = execution
        self._changed_bookings = changed_bookings

    def step(self) -> tuple[bytes, ...] | None:
        """As that of the engine; the last step writes the history."""
        chunks = self._execution.step()
        if chunks is None:
            return None
        exchange = self._exchange
        engine = exchange.engine
        # The answer to the definition of an instrument has no reports.
        answer = self._execution.reports if chunks[0][1] == KIND_ORDERS else ()
        notices = engine.take_notices() if answer else ()
        if self._changed_bookings:
            exchange.bookings.change(self._changed_bookings, engine.totals()[2])
        for number, phase in engine.take_phases():
            instrument = engine.instrument(number)
            assert instrument is not None
            exchange.phases.add(instrument.symbol, BegunPhase(self._index, engine.time, phase))
        exchange.history.add(AppliedBatch(self._index, engine.time, notices, answer, engine.take_updates()))
        return chunks
