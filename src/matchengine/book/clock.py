"""Moves a book's clock, for ``advance_to`` and for replays.

The engine takes a jump of its clock for an outage: it skips the phases in between, and calls off an overdue auction.
Simulated time has no outages, so the clock stops at each timed event.
"""

from typing import Final

from matchengine.book.commands import INSTRUMENT
from matchengine.book.core import Core
from matchengine.book.records import Trade
from matchengine.exchange.codec import ANSWER_HEADER_BYTES, pack_batch, pack_setting, unpack_batch
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY, MAX_INT64, CommandType, Phase, Rule

_NOTHING: Final = pack_batch(b"")
_DAILY: Final = tuple(rule for rule in Rule if Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT)
_END_SCHEDULE: Final = pack_batch(
    b"".join(pack_setting(CommandType.SET_RULE, rule, 0, INSTRUMENT) for rule in _DAILY), KIND_RULES
)
#: After this long without a report, every further day is the same until an order expires.  One day is not enough,
#: because it may have begun in a phase that was set by hand.
IDLE_NS: Final = 2 * A_DAY
#: Fewer idle days are visited, because skipping them needs a copy of the engine.
_MIN_SKIPPED_DAYS: Final = 7


def advance[Value](core: Core[Value], goal: int) -> tuple[bytes, list[Trade[Value]]]:
    """Move the clock to ``goal``, and process each timed event at its own time.  The caller holds the book's lock.

    Returns the trades, and before them the engine's reports, without headers, of the events that had trades.  The
    book's reporter gets all reports.
    """
    engine = core.engine
    packed: list[bytes] = []
    trades: list[Trade[Value]] = []
    now = idle_since = engine.time
    while True:
        now = min(max(engine.next_end() or goal, now), goal)
        notices, _ = core.execute_at(_NOTHING, now)
        if len(notices) > ANSWER_HEADER_BYTES:
            idle_since = now
            if core.reporter:
                core.report(notices, now)
            if made := core.read_order(notices).trades:
                packed.append(notices[ANSWER_HEADER_BYTES:])
                trades += made
        if now == goal:
            return b"".join(packed), trades
        if now - idle_since >= IDLE_NS:
            now = idle_since = _skip_idle_days(core, now, goal)


def check_phase[Value](core: Core[Value], rules: bytes) -> None:
    """Raise ValueError if a batch of rules begins a phase after the closing time.  The caller holds the book's lock."""
    values = {each.setting: each.value for each in unpack_batch(rules)}
    closes_at = values.get(Rule.CLOSES_AT, core.engine.rule(INSTRUMENT, Rule.CLOSES_AT))
    ends_halt = values.get(Rule.PHASE, Phase.HALTED) != Phase.HALTED
    if ends_halt and 0 < closes_at <= core.time:
        raise ValueError(f"phase: none can begin after closes_at, {closes_at}; give a later closes_at with it, or 0")


def _skip_idle_days[Value](core: Core[Value], now: int, goal: int) -> int:
    """Jump by whole days, and so into the same phase, until shortly before anything happens.  Returns the new time."""
    if goal - now <= _MIN_SKIPPED_DAYS * A_DAY:
        return now
    # The last day is visited, so that no event is due when the jump ends.
    days = (min(goal, _next_expiry(core.engine)) - now) // A_DAY - 1
    if days < _MIN_SKIPPED_DAYS:
        return now
    landing = now + days * A_DAY
    core.execute_at(_NOTHING, landing)
    return landing


def _next_expiry(engine: MatchingEngine) -> int:
    # The engine tells only its very next event, so ask a copy that has no daily schedule.
    twin = engine.clone()
    twin.execute(_END_SCHEDULE, twin.time)
    return twin.next_end() or MAX_INT64
