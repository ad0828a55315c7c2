"""The report of a run."""

import msgspec
from rich.table import Column, Table

from matchengine.testing.linearizability import Verdict
from matchengine.tools.chaos.balance import Conservation
from matchengine.tools.chaos.gauges import Series
from matchengine.util.table_lines import table_lines

_MIB = 1024 * 1024


class OperationCounts(msgspec.Struct, frozen=True):
    """Numbers of client calls; ``unknown`` counts writes without an answer."""

    total: int
    writes: int
    reads: int
    unknown: int
    sessions_lost: int


class Linearizability(msgspec.Struct, frozen=True):
    """The verdict on the whole history; ``misfits`` explains each instrument whose history is not linearizable."""

    verdict: Verdict
    instruments: int
    steps: int
    undecided: tuple[str, ...]
    misfits: dict[str, str]


class FeedCounts(msgspec.Struct, frozen=True):
    """What subscribers have followed; ``gaps`` counts feeds that lacked something, which is a failure."""

    books: int
    trades: int
    reports: int
    gaps: int


class ExecutionCounts(msgspec.Struct, frozen=True):
    """How many executions there were, and how many of them in answers.

    ``equal`` says for each route whether it had exactly these, and ``not_compared`` why another was left out.
    """

    total: int = 0
    answered: int = 0
    equal: dict[str, bool] = {}
    not_compared: dict[str, str] = {}

    def lines(self) -> list[str]:
        """As text."""
        lines = [f"executions: {self.total:,}, of which {self.answered:,} were in answers"]
        for verdict, is_equal in (("equal and complete", True), ("different", False)):
            if routes := [route for route, each in self.equal.items() if each is is_equal]:
                lines.append(f"  {verdict}: {', '.join(routes)}")
        return lines + [f"  not compared: {route}: {why}" for route, why in self.not_compared.items()]


class GrantCounts(msgspec.Struct, frozen=True):
    """How often an account was revoked, and how many calls were refused for it; both 0 without certificates."""

    revocations: int
    refused: int


class MoneyCounts(msgspec.Struct, frozen=True):
    """Executed instructions of funding, answers to those that were sent again, busts, and fills that moved assets.

    ``balances`` were compared with what these leave, and the audit has confirmed ``movements`` and
    ``futures_reports``: all are 0 if an earlier check has failed.
    """

    instructions: int = 0
    repeats: int = 0
    busts: int = 0
    fills: int = 0
    balances: int = 0
    movements: int = 0
    futures_reports: int = 0
    redemptions: int = 0

    def line(self) -> str:
        """As text."""
        return (
            f"money: {self.instructions:,} instructions, {self.repeats:,} repeats, {self.busts:,} busts, "
            f"{self.redemptions:,} redemptions, {self.fills:,} fills; {self.balances} balances compared, "
            f"{self.movements:,} movements and {self.futures_reports:,} futures reports audited"
        )


class BeliefCounts(msgspec.Struct, frozen=True):
    """What was compared with the record of the bots' market; all 0 if no bots ran, or the cluster did not recover.

    ``rebuilt_books`` began with a snapshot and went on with events.  ``book_states`` are the different states of all
    books, and ``updates`` those of orders and balances.  ``denied`` orders were refused, or said not to exist.
    ``rejections`` are of orders and cancels.  :class:`.beliefs.Beliefs` describes the counts of resent orders.
    """

    rebuilt_books: int = 0
    book_states: int = 0
    updates: int = 0
    streams: int = 0
    requests: int = 0
    denied: int = 0
    rejections: int = 0
    resent: int = 0
    resent_after_start: int = 0
    resent_after_listing: int = 0

    def line(self) -> str:
        """As text."""
        return (
            f"bots: {self.rebuilt_books:,} rebuilt books with {self.book_states:,} states, {self.updates:,} updates of "
            f"orders and balances, {self.streams:,} streams, {self.requests:,} requests, "
            f"{self.denied:,} denied orders, {self.rejections:,} rejections; {self.resent:,} resent orders, "
            f"{self.resent_after_start:,} after a gateway's start, {self.resent_after_listing:,} after a listing"
        )


class FuturesCounts(msgspec.Struct, frozen=True):
    """What has happened in the contracts; all 0 if the cluster did not recover.

    ``commands`` were acknowledged as executed, and ``unknown`` ones got no response.
    """

    commands: int = 0
    unknown: int = 0
    fills: int = 0
    reduce_only_fills: int = 0
    triggers: int = 0
    liquidations: int = 0

    def line(self) -> str:
        """As text."""
        return (
            f"futures: {self.commands:,} commands, {self.unknown:,} unknown, {self.fills:,} fills, "
            f"{self.reduce_only_fills:,} reduce-only; {self.triggers:,} triggers, {self.liquidations:,} liquidations"
        )


class ChaosReport(msgspec.Struct, frozen=True):
    """The results of a run; ``problems`` lists failures that no fault explains.

    ``balance`` and ``recovery_s`` are None if the cluster did not recover after the last fault.
    """

    seed: int
    minutes: float
    nodes: int
    clients: int
    engines: tuple[str, ...]
    network: str
    disks: str
    operations: OperationCounts
    faults: dict[str, int]
    full_disk_stops: int
    balance: Conservation | None
    linearizability: Linearizability
    feeds: FeedCounts
    grants: GrantCounts
    hashes_agree: bool
    longest_gap_s: float
    longest_gap_at_s: float
    recovery_s: float | None
    memory: dict[str, Series]
    descriptors: dict[str, Series]
    threads: dict[str, Series]
    disk: dict[str, Series]
    problems: tuple[str, ...]
    executions: ExecutionCounts = ExecutionCounts()
    money: MoneyCounts = MoneyCounts()
    nonvoters: int = 0
    beliefs: BeliefCounts = BeliefCounts()
    futures: FuturesCounts = FuturesCounts()

    @property
    def good(self) -> bool:
        """Whether the run has passed."""
        linearizable = self.linearizability.verdict is Verdict.LINEARIZABLE
        balanced = self.balance is not None and self.balance.good
        return linearizable and balanced and self.hashes_agree and not self.problems

    def text(self) -> str:
        """The report as text."""
        operations, order, feeds = self.operations, self.linearizability, self.feeds
        nodes = f"{self.nodes} nodes ({', '.join(self.engines)})"
        if self.nonvoters:
            nodes += f" and {self.nonvoters} without a vote"
        lines = [
            f"seed {self.seed}, {self.minutes:g} min, {nodes}",
            f"{self.clients} clients; delay and loss by {self.network}; disks: {self.disks}",
            f"operations: {operations.total:,}: {operations.writes:,} writes, {operations.reads:,} reads",
            f"outcome unknown: {operations.unknown}; sessions lost: {operations.sessions_lost}",
            f"faults: {sum(self.faults.values())}: " + ", ".join(f"{n} {kind}" for kind, n in self.faults.items()),
            f"stops at a full disk: {self.full_disk_stops}",
            *_sums(self.balance),
            f"linearizable: {order.verdict} ({order.instruments} instruments, {order.steps:,} steps)",
            f"followed: {feeds.books} books, {feeds.trades:,} trades, {feeds.reports:,} reports, {feeds.gaps} gaps",
            *self.executions.lines(),
            self.money.line(),
            self.futures.line(),
            self.beliefs.line(),
            f"revoked: {self.grants.revocations} accounts, for which {self.grants.refused:,} calls were refused",
            f"state hashes agree: {'yes' if self.hashes_agree else 'no'}",
            f"longest time without progress: {self.longest_gap_s:.1f} s, from {self.longest_gap_at_s:.0f} s on",
            "after the last fault: " + _recovery(self.recovery_s),
            *_table("memory, MiB", self.memory, _MIB),
            *_table("descriptors", self.descriptors),
            *_table("threads", self.threads),
            *_table("disk, MiB", self.disk, _MIB),
        ]
        lines += [f"undecided: {symbol}" for symbol in order.undecided]
        lines += [f"not linearizable: {symbol}: {misfit}" for symbol, misfit in order.misfits.items()]
        problems = self.problems if self.balance is None else (*self.balance.problems, *self.problems)
        lines += [f"problem: {problem}" for problem in problems]
        return "\n".join(lines)


def _sums(balance: Conservation | None) -> list[str]:
    if balance is None:
        return []
    return [
        f"orders {balance.orders:,}, trades {balance.trades:,}, bought {balance.bought:,}, sold {balance.sold:,}",
        f"lost {balance.lost}, doubled {balance.doubled}, unbalanced {balance.unbalanced}",
    ]


def _recovery(recovery_s: float | None) -> str:
    return "not recovered" if recovery_s is None else f"recovered in {recovery_s:.1f} s"


def _table(what: str, gauges: dict[str, Series], unit: int = 1) -> list[str]:
    """A header line, then one line per place."""
    digits = 1 if unit > 1 else 0
    figures = [Column(head, justify="right", min_width=8) for head in ("min", "median", "max", "last")]
    table = Table(Column(what, min_width=12), *figures, box=None, padding=(0, 0, 0, 1), pad_edge=False)
    for place, series in gauges.items():
        values = (series.least, series.median, series.most, series.last)
        table.add_row(place, *(f"{value / unit:.{digits}f}" for value in values))
    return table_lines(table)
