"""Which faults a drill injects, in which order and how hard.  The seed alone decides."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable

from matchengine.bot_testing.embedded.faults.kinds import PROXY_FAULTS, DrillFault, DrillFaultKind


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

    def calm_s() -> float:
        return chance.randint(5, 15) / 10

    first = [
        DrillFault(DrillFaultKind.LOST_ANSWER, calm_s(), 2),
        DrillFault(DrillFaultKind.LOST_ANSWER, calm_s(), 2, has_error=True),
        DrillFault(DrillFaultKind.SLOW_ANSWERS, calm_s(), chance.randint(2, 4)),
        DrillFault(DrillFaultKind.DROPPED_STREAMS, calm_s()),
        DrillFault(DrillFaultKind.RATE_LIMIT, calm_s(), chance.randint(4, 6)),
        DrillFault(DrillFaultKind.HALT, calm_s(), chance.randint(2, 4)),
        DrillFault(DrillFaultKind.PRICE_GAP, calm_s(), percent=chance.choice((-1, 1)) * chance.randint(3, 10)),
        DrillFault(DrillFaultKind.KILLED_LEADER, calm_s()),
    ]
    chance.shuffle(first)
    # These are drawn afterwards, so that a seed of version 0.3.0 begins with the faults that it had there.  By their
    # turn, the bot has also shown whether it cancels orders and uses streams.
    last = [
        # With an error, because HTTP libraries repeat a DELETE whose connection is cut, and the bot would not notice.
        DrillFault(DrillFaultKind.LOST_CANCEL, calm_s(), 2, has_error=True),
        DrillFault(DrillFaultKind.SILENT_STREAMS, calm_s()),
        DrillFault(DrillFaultKind.CLOCK_OFFSET, calm_s(), PROXY_FAULTS[DrillFaultKind.CLOCK_OFFSET]),
    ]
    chance.shuffle(last)
    # The same holds for a seed of version 0.4.0.
    latest = [
        DrillFault(DrillFaultKind.LOST_REQUEST, calm_s(), 2),
        DrillFault(DrillFaultKind.LOST_REQUEST, calm_s(), 2, has_error=True),
        # With an error, because a bot that has its answer need not ask.
        DrillFault(DrillFaultKind.UNKNOWN_ORDER, calm_s(), 2, has_error=True),
        DrillFault(DrillFaultKind.REQUEST_WEIGHT, calm_s(), 10),
    ]
    chance.shuffle(latest)
    # A fill that the bot has overlooked shows in its position when the next order fills too.
    races = [
        DrillFault(DrillFaultKind.PARTIAL_FILL_BEFORE_CANCEL, calm_s()),
        DrillFault(DrillFaultKind.FILL_BEFORE_CANCEL, calm_s()),
        DrillFault(DrillFaultKind.FILL_BEFORE_CANCEL, calm_s()),
    ]
    return [fault for fault in first + last + latest + races if fault.kind in kinds]
