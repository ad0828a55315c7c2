"""Executes the commands of a journal again, range by range, and writes a backup of where it has stopped.

Rules of this file.  An entry is confirmed only if it was executed on a known state, with the results that the journal
has, and its money adds up.  Memory holds the exchange, one snapshot of it, and a few batches.
"""

import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from datetime import UTC, datetime
from enum import StrEnum
from itertools import pairwise
from pathlib import Path

import msgspec

from matchengine.errors import CorruptionError, NewerVersionError
from matchengine.exchange.decimals import format_units
from matchengine.exchange.fee_audit import check_fees
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.futures.audit import FuturesAudit
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.money_audit import ImbalanceError, MoneyAudit
from matchengine.exchange.types import MAX_INT64
from matchengine.replication.backends.cluster_identity import new_identity
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import SessionMachine, raise_levels_envelope
from matchengine.replication.storage.backup_file import BackupHeader, backup_chunks, write_backup
from matchengine.tools.audit.differences import Difference, first_difference
from matchengine.tools.audit.sources import Source, StateHash
from matchengine.venue.exchange_machine import ExchangeStateMachine
from matchengine.venue.journal.records import ExecutedBatch, pack_marks


class RangeVerdict(StrEnum):
    """What an audit says of a range of entries."""

    CONFIRMED = "confirmed"
    DROPPED = "no longer kept"
    SKIPPED = "not asked for"
    MISSING = "missing in this journal"
    NO_CHECKPOINT = "no checkpoint to begin from"
    BEHIND_DIFFERENCE = "from the difference on"


class Range(msgspec.Struct):
    """The log entries from ``first`` to ``last``."""

    first: int
    last: int
    verdict: RangeVerdict


class Findings(msgspec.Struct):
    """The result of an audit.

    ``ranges`` cover all entries of the journal, and ``hashes`` are the state hashes that are equal to the audit's.
    ``seeded_batches`` are those of the confirmed ``batches`` in which some fields of reports could not be compared.
    ``movements`` have added up, and ``totals`` are what all accounts have of each asset where the audit has ended.
    That includes ``in_futures``, of which ``futures_reports`` have added up to the wallets and positions.
    """

    ranges: list[Range] = []
    batches: int = 0
    seeded_batches: int = 0
    hashes: list[StateHash] = []
    difference: Difference | None = None
    movements: int = 0
    totals: dict[str, str] = {}
    futures_reports: int = 0
    in_futures: dict[str, str] = {}
    broken_invariant: str = ""

    @property
    def has_fault(self) -> bool:
        """Whether the audit has stopped at something that is wrong."""
        return self.difference is not None or bool(self.broken_invariant)

    @property
    def is_whole(self) -> bool:
        """Whether something is confirmed, and so is all that is asked for within the retention."""
        verdicts = {each.verdict for each in self.ranges}
        return verdicts - {RangeVerdict.DROPPED, RangeVerdict.SKIPPED} == {RangeVerdict.CONFIRMED}


class Audit:
    """Audits the entries of ``source`` before the exchange time ``until``, from its last checkpoint before ``since``.

    ``on_progress`` gets the number of entries that are done, and the number of all.
    """

    def __init__(
        self,
        source: Source,
        since: int = 0,
        until: int = MAX_INT64,
        on_progress: Callable[[int, int], None] = lambda _done, _total: None,
    ) -> None:
        self.findings = Findings()
        #: The last entry that has a verdict.
        self.index = 0
        #: The state after that entry, if it is known.
        self.exchange: ExchangeStateMachine | None = None
        self._begin_at(_new_exchange())
        self._source = source
        self._since = since
        self._until = until
        self._on_progress = on_progress
        #: The entry after which the audit begins.
        self._first = 0
        #: The last entry that is known to be before the time ``until``.
        self._last = 0

    async def run(self) -> None:
        """Fill ``findings``.  Then ``exchange`` is the state at ``until``, after the entry ``index``, or None."""
        try:
            await self._run()
        except ImbalanceError as error:
            self.findings.broken_invariant = str(error)
        if self.findings.has_fault:
            self.exchange = None
        if self.index < self._source.end:
            verdict = RangeVerdict.BEHIND_DIFFERENCE if self.findings.has_fault else RangeVerdict.SKIPPED
            self.findings.ranges.append(Range(self.index + 1, self._source.end, verdict))

    async def _run(self) -> None:
        source = self._source
        times = {each.entry: each.time for each in source.checkpoints}
        self._first = max((entry for entry, time in times.items() if time < self._since), default=source.dropped)
        self._skip(min(source.dropped, source.end), RangeVerdict.DROPPED)
        self._skip(min(self._first, source.end), RangeVerdict.SKIPPED)
        if self._until < MAX_INT64:
            self._last = await self._last_before_until(times)
        stops = {*times, *(each.entry for each in source.hashes), source.end}
        for stop in sorted(each for each in stops if self._first <= each <= source.end):
            is_late = self._is_after_until(stop, times.get(stop, 0))
            is_reached = await self._reach(stop)
            if self.exchange is not None and self.findings.difference is None:
                self._compare_balances(self.exchange)
            if not is_reached:
                return
            if self.exchange is None and is_late:
                return
            if not await self._compare_hashes(has_checkpoint=stop in times):
                return
        # More may have happened between the end of an old journal and ``until``.
        if not source.is_current:
            self.exchange = None

    def _is_after_until(self, entry: int, time: int) -> bool:
        """Whether an entry is beyond the audit's end.  Its time alone may be from a clock that was ahead."""
        return time >= self._until and entry > self._last

    async def _last_before_until(self, times: dict[int, int]) -> int:
        """The last entry that is known to be before the time ``until``; 0 if there is none.

        If time has been repaired, earlier entries may have later times.
        """
        last = max((entry for entry, time in times.items() if time < self._until), default=0)
        end = self._search_end(times, last)
        after = max(last, self._source.dropped)
        while after < end:
            # A stream ends with each gap.
            async with aclosing(self._source.batches(after, end)) as stream:
                after = end
                async for found in stream:
                    in_time = [each.index for each in found.batches if each.time < self._until]
                    last = max([last, *in_time])
                    if found.complete_since:
                        after = found.until
                        if found.complete_since <= self._until:
                            last = found.until
        return last

    def _search_end(self, times: dict[int, int], after: int) -> int:
        """The first checkpoint after the entry ``after`` whose time was not ahead, or else the end of the journal.

        A time counts as not ahead if there are later checkpoints, and none of them has an earlier time.
        """
        end = self._source.end
        newest_first = sorted((entry for entry in times if after < entry <= end), reverse=True)
        min_later_time = MAX_INT64
        for later, entry in pairwise(newest_first):
            min_later_time = min(min_later_time, times[later])
            if times[entry] <= min_later_time:
                end = entry
        return end

    async def _reach(self, stop: int) -> bool:
        """Give the entries up to ``stop`` a verdict; False if a difference or the time ``until`` comes first."""
        if self.exchange is not None and self.index < stop:
            async with aclosing(self._source.batches(self.index, stop)) as stream:
                async for found in stream:
                    if found.complete_since:
                        self.exchange = None
                        self._note(found.until, RangeVerdict.MISSING)
                        break
                    if not self._confirm(self.exchange, found.batches):
                        return False
                    self._note(found.until, RangeVerdict.CONFIRMED)
        self._skip(stop, RangeVerdict.NO_CHECKPOINT)
        return True

    def _confirm(self, exchange: ExchangeStateMachine, batches: Sequence[ExecutedBatch]) -> bool:
        """Execute batches again; False if a difference or the time ``until`` comes before their end."""
        batch_counts = Counter[int]()
        for kept in batches:
            entry = kept.index
            batch_counts[entry] += 1
            if self._is_after_until(entry, kept.time):
                self._note(entry - 1, RangeVerdict.CONFIRMED)
                return False
            executed = _executed(exchange, kept)
            self.findings.difference = first_difference(kept, executed, batch_counts[entry])
            if self.findings.difference is not None:
                self._note(entry - 1, RangeVerdict.CONFIRMED)
                return False
            if exchange.engine.assets:
                self._feed_money(exchange, kept)
            self.findings.batches += 1
            if b"".join(kept.reports) != b"".join(executed.reports):
                self.findings.seeded_batches += 1
        return True

    def _feed_money(self, exchange: ExchangeStateMachine, kept: ExecutedBatch) -> None:
        reports = [*unpack_full_reports(b"".join(kept.reports))]
        try:
            with _at_entry(kept.index):
                self.findings.movements += self._money.feed(reports, kept.level)
                check_fees(kept.command, reports, exchange.engine.fee_rates)
                self.findings.futures_reports += self._futures.feed(reports)
        except ImbalanceError:
            self._note(kept.index - 1, RangeVerdict.CONFIRMED)
            raise

    def _compare_balances(self, exchange: ExchangeStateMachine) -> None:
        engine = exchange.engine
        with _at_entry(self.index):
            self._money.compare(engine.all_balances())
            self._futures.compare(engine.futures)
        for asset in engine.listed_assets():
            in_futures = self._futures.totals[asset.number]
            total = self._money.totals[asset.number] + in_futures + self._money.redemptions.in_pots(asset.number)
            self.findings.totals[asset.symbol] = format_units(total, asset.decimals)
            if asset.number in self._futures.totals:
                self.findings.in_futures[asset.symbol] = format_units(in_futures, asset.decimals)

    def _begin_at(self, checkpoint: ExchangeStateMachine) -> None:
        engine = checkpoint.engine
        balances = [*engine.all_balances()]
        accounts = {account for account, *_ in balances}
        orders = (order for account in accounts for order in engine.open_orders(account))
        self.exchange = checkpoint
        self._money = MoneyAudit(engine.instrument_assets)
        self._futures = FuturesAudit(engine.instrument, engine.asset)
        with _at_entry(self.index):
            self._money.begin_with(balances, orders, engine.level, engine.unfinished_redemptions())
            self._futures.begin_with(engine.futures)

    async def _compare_hashes(self, *, has_checkpoint: bool) -> bool:
        """Compare the state with all hashes of the current entry; False at a difference.

        A checkpoint adds its hash to them.  If the state is not known, the audit continues from the checkpoint instead.
        """
        hashes = [each for each in self._source.hashes if each.entry == self.index]
        checkpoint = await self._restored(self.index) if has_checkpoint else None
        if checkpoint is not None and self.exchange is None:
            self._begin_at(checkpoint)
        elif checkpoint is not None:
            hashes.insert(0, StateHash(self.index, "a checkpoint", checkpoint.state_hash().hex()))
        if self.exchange is None or not hashes:
            return True
        own = self.exchange.state_hash().hex()
        for each in hashes:
            if each.value != own:
                self.findings.difference = Difference(
                    entry=each.entry, record=each.owner, field="the state hash", kept=each.value, executed=own
                )
                return False
            self.findings.hashes.append(each)
        return True

    async def _restored(self, index: int) -> ExchangeStateMachine | None:
        if (chunks := await self._source.snapshot(index)) is None:
            return None
        exchange = _new_exchange()
        try:
            exchange.restore(chunks)
        except ValueError as error:
            raise CorruptionError(f"{self._source.name}: the checkpoint of entry {index}: {error}") from error
        return exchange

    def _skip(self, last: int, verdict: RangeVerdict) -> None:
        """Skip the entries up to ``last``.  If there are any, the state is not known afterwards."""
        if last > self.index:
            self.exchange = None
            self._note(last, verdict)

    def _note(self, last: int, verdict: RangeVerdict) -> None:
        """Give a verdict to the entries up to ``last`` that have none."""
        if last <= self.index:
            return
        ranges = self.findings.ranges
        if ranges and ranges[-1].verdict is verdict:
            ranges[-1].last = last
        else:
            ranges.append(Range(self.index + 1, last, verdict))
        self.index = last
        self._on_progress(max(last - self._first, 0), self._source.end - self._first)


@contextmanager
def _at_entry(index: int) -> Iterator[None]:
    try:
        yield
    except ImbalanceError as error:
        raise ImbalanceError(f"entry {index}: {error}") from None


def _new_exchange() -> ExchangeStateMachine:
    return ExchangeStateMachine(secrets.randbits(63), is_recorded=True)


def _executed(exchange: ExchangeStateMachine, kept: ExecutedBatch) -> ExecutedBatch:
    """What a node would append to its journal for this command."""
    if kept.level > NEWEST_LEVEL:
        raise NewerVersionError(
            f"entry {kept.index}: its machine level is {kept.level}, and this version executes up to {NEWEST_LEVEL}; "
            "audit with the version of the nodes"
        )
    engine = exchange.engine
    # A level never falls; one that does is a difference.
    level = max(kept.level, engine.level)
    entry = Entry(kept.index, 0, data=kept.command, appended_at=kept.appended_at, level=level, client=kept.client)
    exchange.apply([entry])
    return msgspec.structs.replace(
        kept,
        level=level,
        time=engine.time,
        reports=engine.take_full_reports(),
        updates=engine.take_updates(),
        marks=pack_marks(engine.take_sequences(), kept.index, engine.time),
    )


def write_moment(path: Path, exchange: ExchangeStateMachine, index: int, members: Sequence[str] = ()) -> BackupHeader:
    """Write a backup of an exchange that has executed the entries up to ``index``; it has no sessions."""
    machine = SessionMachine(exchange)
    engine = exchange.engine
    levels = Levels(machine.newest_levels.library, engine.level)
    machine.apply([Entry(index, 1, data=raise_levels_envelope(levels, new_identity()), appended_at=engine.time)])
    header = BackupHeader(
        index=index,
        term=1,
        state_hash=machine.state_hash().hex(),
        time=datetime.fromtimestamp(engine.time // 10**9, UTC).isoformat(),
        level=str(levels),
        node="audit",
        members=tuple(members),
    )
    return write_backup(path, lambda file: file.writelines(backup_chunks(header, machine.snapshot())))
