"""Which faults a drill injects, in which order and how hard.  The seed alone decides."""

import random
from collections.abc import Collection, Iterable
from typing import Final

from matchengine.bot_testing.embedded.faults.kinds import PROXY_FAULTS, DrillFault, DrillFaultKind

#: The duration of a fault that loses a request or its response.
_LOSS_S: Final = 2
#: How long queries deny that an order exists.
_UNKNOWN_ORDER_S: Final = 2
_REQUEST_WEIGHT_S: Final = 10
#: The seed chooses from these ranges, which include both ends.
_CALM_TENTHS_OF_S: Final = (5, 15)
_ANSWER_DELAY_S: Final = (2, 4)
_RETRY_AFTER_S: Final = (4, 6)
_HALT_S: Final = (2, 4)
_GAP_PERCENT: Final = (3, 10)


def parse_kinds(names: Iterable[str]) -> set[DrillFaultKind]:
    """The kinds with these names; ValueError for any other name."""
    known = {kind.value: kind for kind in DrillFaultKind}
    try:
        return {known[name] for name in names}
    except KeyError as error:
        raise ValueError(f"--faults: {error} is not one of {', '.join(known)}") from None


def plan_faults(seed: int, kinds: Collection[DrillFaultKind]) -> list[DrillFault]:
    """One or two faults of each kind.  Leaving out a kind changes no other."""
    chance = random.Random(seed)
    # A seed must begin with the same faults in every release.  So each group is drawn and shuffled before the next one,
    # and new kinds go into a new group at the end.
    faults = [*_basic_faults(chance), *_habit_faults(chance), *_request_faults(chance), *_races(chance)]
    return [fault for fault in faults if fault.kind in kinds]


def _basic_faults(chance: random.Random) -> list[DrillFault]:
    faults = [
        DrillFault(DrillFaultKind.LOST_ANSWER, _calm_s(chance), duration_s=_LOSS_S),
        DrillFault(DrillFaultKind.LOST_ANSWER, _calm_s(chance), duration_s=_LOSS_S, has_error=True),
        DrillFault(DrillFaultKind.SLOW_ANSWERS, _calm_s(chance), duration_s=chance.randint(*_ANSWER_DELAY_S)),
        DrillFault(DrillFaultKind.DROPPED_STREAMS, _calm_s(chance)),
        DrillFault(DrillFaultKind.RATE_LIMIT, _calm_s(chance), duration_s=chance.randint(*_RETRY_AFTER_S)),
        DrillFault(DrillFaultKind.HALT, _calm_s(chance), duration_s=chance.randint(*_HALT_S)),
        DrillFault(DrillFaultKind.PRICE_GAP, _calm_s(chance), percent=_gap_percent(chance)),
        DrillFault(DrillFaultKind.KILLED_LEADER, _calm_s(chance)),
    ]
    chance.shuffle(faults)
    return faults


def _habit_faults(chance: random.Random) -> list[DrillFault]:
    """Faults that come after the bot has shown its habits: whether it cancels orders and uses streams."""
    offset_s = PROXY_FAULTS[DrillFaultKind.CLOCK_OFFSET]
    faults = [
        # With an error, because HTTP libraries repeat a DELETE whose connection is cut, and the bot would not notice.
        DrillFault(DrillFaultKind.LOST_CANCEL, _calm_s(chance), duration_s=_LOSS_S, has_error=True),
        DrillFault(DrillFaultKind.SILENT_STREAMS, _calm_s(chance)),
        DrillFault(DrillFaultKind.CLOCK_OFFSET, _calm_s(chance), duration_s=offset_s),
    ]
    chance.shuffle(faults)
    return faults


def _request_faults(chance: random.Random) -> list[DrillFault]:
    faults = [
        DrillFault(DrillFaultKind.LOST_REQUEST, _calm_s(chance), duration_s=_LOSS_S),
        DrillFault(DrillFaultKind.LOST_REQUEST, _calm_s(chance), duration_s=_LOSS_S, has_error=True),
        # With an error, because a bot that has its answer need not ask.
        DrillFault(DrillFaultKind.UNKNOWN_ORDER, _calm_s(chance), duration_s=_UNKNOWN_ORDER_S, has_error=True),
        DrillFault(DrillFaultKind.REQUEST_WEIGHT, _calm_s(chance), duration_s=_REQUEST_WEIGHT_S),
    ]
    chance.shuffle(faults)
    return faults


def _races(chance: random.Random) -> list[DrillFault]:
    # A fill that the bot has overlooked shows in its position when the next order fills too.
    return [
        DrillFault(DrillFaultKind.PARTIAL_FILL_BEFORE_CANCEL, _calm_s(chance)),
        DrillFault(DrillFaultKind.FILL_BEFORE_CANCEL, _calm_s(chance)),
        DrillFault(DrillFaultKind.FILL_BEFORE_CANCEL, _calm_s(chance)),
    ]


def _calm_s(chance: random.Random) -> float:
    return chance.randint(*_CALM_TENTHS_OF_S) / 10


def _gap_percent(chance: random.Random) -> int:
    direction = chance.choice((-1, 1))
    return direction * chance.randint(*_GAP_PERCENT)
