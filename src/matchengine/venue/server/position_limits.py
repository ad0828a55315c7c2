"""Keeps every ``max_position`` armed: fills count towards it only while its instrument has the rule POSITIONS.

Rules of this file.  The batch that sets such a limit also sets the rule, and the leader refuses to clear the rule under
a limit.  Contracts need no rule, because the clearing house has their positions.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING

from matchengine.errors import BusyError
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    pack_batch,
    pack_setting,
    unpack_batch,
)
from matchengine.exchange.layout import KIND_RULES, MAX_COMMANDS
from matchengine.exchange.snapshot import ExchangeSnapshotReader
from matchengine.exchange.types import CommandType, Limit, Rule
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.venue.server.node_exchange import engine_of

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.v1 import exchange_pb2 as pb


class PositionLimits:
    """The leader's watch over the calls that set limits and rules."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        #: How many calls that set a position limit have begun, and how many have ended.
        self._begun = 0
        self._ended = 0

    @contextmanager
    def arming(self, limits: bytes) -> Iterator[bytes]:
        """A batch of limits with the rules that they need.  Execute it inside the block."""
        armed = _with_rules(engine_of(self._node), limits)
        if armed == limits:
            yield limits
            return
        self._begun += 1
        try:
            yield armed
        finally:
            self._ended += 1

    async def check_rules(self, instrument: Instrument, rules: pb.InstrumentRules) -> None:
        """Raise InvalidArgumentError if these rules would disarm a limit, and BusyError while one is being set."""
        if not rules.HasField("positions") or rules.positions:
            return
        engine = engine_of(self._node)
        ended = self._ended
        account = None
        if engine.rule(instrument.number, Rule.POSITIONS):
            # The books cannot list the limits in an instrument, but a snapshot begins with all of them.
            _, account = await self._node.examine_copy(lambda: partial(_limited, engine.snapshot(), instrument.number))
        if account is not None:
            symbol = instrument.symbol
            remedy = f'`matchengine account set {account} {symbol} --max-position ""` removes that limit'
            raise InvalidArgumentError(
                f"positions: account {account} has a max_position in {symbol}, which needs them; {remedy}"
            )
        if self._begun != ended:
            raise BusyError("positions: a max_position is being set, which may need them")


def _with_rules(engine: MatchingEngine, limits: bytes) -> bytes:
    limited = {each.instrument for each in unpack_batch(limits) if each.setting == Limit.MAX_POSITION and each.value}
    numbers = sorted(limited - engine.futures.markets.keys())
    records = limits[BATCH_HEADER_BYTES:]
    room = MAX_COMMANDS - len(records) // COMMAND_BYTES
    # An entry that clears a rule may be on its way, so only a full batch omits a rule that is in force.
    if len(numbers) > room:
        numbers = [number for number in numbers if not engine.rule(number, Rule.POSITIONS)]
    if len(numbers) > room:
        rule = "each instrument with a max_position counts as one more"
        raise InvalidArgumentError(f"changes: they have more than {MAX_COMMANDS} limits, as {rule}; split them")
    rules = [pack_setting(CommandType.SET_RULE, Rule.POSITIONS, 1, number) for number in numbers]
    return pack_batch(records + b"".join(rules), KIND_RULES)


def _limited(snapshot: Iterable[bytes], instrument: int) -> int | None:
    """An account that has a position limit in an instrument, or None."""
    reader = ExchangeSnapshotReader(snapshot)
    deque(chain(reader.books(), reader.accounts(), reader.rules(), reader.timers(), reader.limits()), maxlen=0)
    for account, number, position in reader.positions():
        if number == instrument and position.max_position:
            return account
    return None
