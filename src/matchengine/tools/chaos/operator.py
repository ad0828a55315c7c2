"""An operator who changes the rules of instruments, halts them and holds auctions."""

import asyncio
import contextlib
from collections.abc import Sequence
from random import Random
from typing import Any, Final

from matchengine.errors import MatchEngineError
from matchengine.exchange.bounds import RULE_UNITS
from matchengine.exchange.types import Limit, Phase, Rule, Unit
from matchengine.tools.chaos.call_history import CallHistory, Setting, decimal_price, decimal_quantity
from matchengine.tools.chaos.pace import pace
from matchengine.tools.chaos.traders import MIDDLE, ChaosMarket
from matchengine.venue.client.exchange import ExchangeClient

_OPEN_S: Final = 5.0
#: How long trading goes on, and for how long it is stopped.
_TRADING_S: Final = (0.3, 1.5)
_STOPPED_S: Final = (0.1, 0.8)
_OPERATOR: Final = 0
#: The bands go first, or they would begin the next auction.
REOPENING: Final = (Setting(Rule.BAND, 0), Setting(Rule.STATIC_BAND, 0), Setting(Rule.PHASE, Phase.CONTINUOUS))


class ChaosOperator:
    """Records each setting like the calls of traders."""

    def __init__(
        self,
        addresses: Sequence[str],
        accounts: Sequence[int],
        market: ChaosMarket,
        history: CallHistory,
        chance: Random,
        tls: str,
    ) -> None:
        self._addresses = addresses
        self._accounts = accounts
        self._market = market
        self._history = history
        self._chance = chance
        self._tls = tls
        #: The instrument in which trading may have stopped.
        self._stopped = ""

    async def run(self) -> None:
        """Change one instrument after the other, until cancelled."""
        while True:
            with contextlib.suppress(MatchEngineError):
                async with ExchangeClient(
                    self._addresses, name="operator", timeout_s=_OPEN_S, tls=self._tls, recv_window_s=None
                ) as client:
                    while True:
                        await pace(self._chance.uniform(*(_STOPPED_S if self._stopped else _TRADING_S)))
                        await self._next(client)
            await asyncio.sleep(0.1)

    async def _next(self, client: ExchangeClient) -> None:
        if self._stopped:
            for setting in REOPENING:
                await self._set(client, self._stopped, setting)
            self._stopped = ""
        elif self._market.symbols:
            symbol = self._chance.choice(self._market.symbols)
            setting = any_setting(self._chance, self._accounts)
            if setting.name is Rule.PHASE or setting.is_band:
                self._stopped = symbol
            await self._set(client, symbol, setting)

    async def _set(self, client: ExchangeClient, symbol: str, setting: Setting) -> None:
        """If an error is raised, the outcome stays unknown."""
        record = self._history.begin(symbol, _OPERATOR, setting)
        if isinstance(setting.name, Rule):
            await client.set_rules(symbol, **as_keyword(setting))
        else:
            await client.set_limits(setting.account, symbol, **as_keyword(setting))
        record.end(None)


def any_setting(chance: Random, accounts: Sequence[int]) -> Setting:
    """A phase that stops trading for a while, a band that may do so, another rule, or a limit."""
    choices = (
        Setting(Rule.PHASE, chance.choice((Phase.HALTED, Phase.CLOSED, Phase.PRE_OPEN))),
        Setting(Rule.PHASE, Phase.OPENING_AUCTION),
        Setting(Rule.PHASE, chance.choice((Phase.CLOSING_AUCTION, Phase.VOLATILITY_AUCTION))),
        Setting(Rule.BAND, 2),
        Setting(Rule.STATIC_BAND, 2),
        Setting(Rule.REFERENCE_PRICE, MIDDLE + chance.randint(-1, 1)),
        Setting(Rule.CANCEL_BEYOND_BAND, chance.randint(0, 1)),
        Setting(Rule.LOW_PRICE, chance.choice((0, 0, MIDDLE - 3))),
        Setting(Rule.HIGH_PRICE, chance.choice((0, 0, MIDDLE + 3))),
        Setting(Rule.MIN_QUANTITY, chance.choice((0, 0, 2))),
        Setting(Rule.MIN_AMOUNT, chance.choice((0, 0, 2 * MIDDLE))),
        Setting(Rule.MAX_AMOUNT, chance.choice((0, 0, 8 * MIDDLE))),
        Setting(Rule.PRICE_STEP, chance.choice((0, 0, 0, 2))),
        Setting(Rule.PRICE_DIGITS, chance.choice((0, 0, 0, 4))),
        Setting(Rule.TOP_ORDER, chance.randint(0, 1)),
        Setting(Rule.ANONYMOUS, chance.randint(0, 1)),
        Setting(Rule.PRO_RATA, chance.randint(0, 1)),
        Setting(Rule.REPRICE_POST_ONLY, chance.randint(0, 1)),
        Setting(Rule.MIN_SHARE, chance.choice((0, 2))),
        Setting(Rule.COLLAR, chance.choice((0, 1))),
        Setting(Rule.MAX_QUANTITY, chance.choice((0, 8))),
        Setting(Limit.MAX_ORDER_QUANTITY, chance.choice((0, 7)), chance.choice(accounts)),
        Setting(Limit.MAX_ORDER_AMOUNT, chance.choice((0, 7 * MIDDLE)), chance.choice(accounts)),
        Setting(Limit.MAX_POSITION, chance.choice((0, 15)), chance.choice(accounts)),
    )
    return chance.choice(choices)


def as_keyword(setting: Setting) -> dict[str, Any]:
    """The name and the value as messages have them."""
    if setting.name is Rule.PRICE_STEP:
        return {"price_steps": f"0:{decimal_price(setting.value)}" if setting.value else ""}
    return {setting.name.name.lower(): _wire_value(setting)}


def _wire_value(setting: Setting) -> object:
    if isinstance(setting.name, Limit):  # before the rules, because some have equal numbers
        return (decimal_price if setting.name is Limit.MAX_ORDER_AMOUNT else decimal_quantity)(setting.value)
    unit = RULE_UNITS.get(setting.name)
    if unit is None:
        return setting.value
    # A notional has the decimals of a price, because quantities have none.
    return (decimal_quantity if unit is Unit.LOTS else decimal_price)(setting.value)
