"""Changes of accounts' own fee rates, which the back office and the futures desk send while orders rest."""

from collections.abc import Iterator, Sequence
from typing import Final

from matchengine.exchange.bounds import OWN_RATES
from matchengine.exchange.codec import CommandRecord, pack_batch
from matchengine.exchange.futures.contracts import MAX_FEE
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.types import NO_OWN_RATE, CommandType
from matchengine.testing.simulator.context import Context

#: The highest one exceeds the maximum rate, so it is accepted only where there is none, or none yet.
SPOT_RATES: Final = (NO_OWN_RATE, -900, -60, 0, 170, 450, 700, 5000)
#: A contract refuses the rebate and the highest one.  With the two before that, accounts cannot pay for some orders.
CONTRACT_RATES: Final = (NO_OWN_RATE, -60, 0, 90, 900, 20_000, MAX_FEE, MAX_FEE + 1)

#: How often a task of a client has such a change.
_CHANGES: Final = 0.4
_MAX_COMMANDS: Final = 4


class RateChanges:
    """Draws from a stream of its own, so it changes none of its client's other choices."""

    def __init__(self, context: Context, client: int, accounts: Sequence[int], rates: Sequence[int]) -> None:
        self._context = context
        self._chance = context.stream("own rates", client)
        self._accounts = accounts
        self._rates = rates
        #: Makes each batch differ from all others.
        self._last_id = client << 48

    def draw(self, instruments: Sequence[int]) -> Iterator[bytes]:
        """Now and then, a batch that sets or removes a few rates in these instruments."""
        can_change = self._context.has_own_rates and instruments
        if can_change and self._chance.happens(_CHANGES):
            count = self._chance.randrange(1, _MAX_COMMANDS + 1)
            yield pack_batch(b"".join(self._command(instruments).pack() for _ in range(count)), KIND_RULES)

    def _command(self, instruments: Sequence[int]) -> CommandRecord:
        chance = self._chance
        self._last_id += 1
        return CommandRecord(
            CommandType.SET_LIMIT,
            chance.choice([*OWN_RATES]),
            instrument=chance.choice(instruments),
            account=chance.choice(self._accounts),
            cl_ord_id=self._last_id,
            price=chance.choice(self._rates),
        )
