"""The flow of a venue with deep books, which stay as deep however often the flow repeats."""

import random
from collections.abc import Iterator
from functools import cache
from itertools import count

from msgspec.structs import replace

from benchmarks.flow import (
    ACCOUNTS,
    BATCH,
    PREVENT_SELF_TRADE,
    SPECIAL,
    instruments_of,
    kept,
    parts_of,
    text_batch,
    text_id,
    with_attributes,
)
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.codec import CommandRecord, CommandType, OrderFlag, OrdType, Side, TimeInForce

#: A command, and the text of its new id.
_Message = tuple[CommandRecord, str]
_MIDDLE = 10_000
#: Prices on each side of a book.  They are all nearer than a stop price is to its limit, so no stop is reached.
_LEVELS = 400
#: Of this many resting orders, one is at the best price.
_AT_THE_BEST = 50
#: What a batch has of each step.  A renewal and a crossing are two messages; a crossing makes about two trades.
_RENEWALS, _AMENDMENTS, _CROSSINGS = 350, 100, 100


@cache
def deep_flow(orders: int) -> tuple[list[bytes], list[bytes]]:
    """The batches that fill the books with this many orders, and twice as many messages that can repeat after them."""
    return kept(f"deep-{orders}", lambda: _DeepFlow().batches(orders))


class _DeepFlow:
    """Only orders at the best prices trade, and only the others are cancelled and amended, so no command misses."""

    def __init__(self) -> None:
        self._chance = random.Random(1)
        self._names = count(1)

    def batches(self, orders: int) -> tuple[list[bytes], list[bytes]]:
        book = [self._deep_order() if n % _AT_THE_BEST else self._best_order() for n in range(orders)]
        deep = [message for n, message in enumerate(book) if n % _AT_THE_BEST]
        first = self._chance.sample(deep, orders // BATCH * _RENEWALS)
        # The second half of the flow brings back the orders that the first half has cancelled.
        second = [self._deep_order() for _ in first]
        messages = [*self._exchange(first, second), *self._exchange(second, first)]
        return [*map(text_batch, parts_of(book, BATCH // 2))], [*map(text_batch, parts_of(messages))]

    def _exchange(self, old: list[_Message], new: list[_Message]) -> Iterator[_Message]:
        """Full batches that cancel the old orders and place the new ones, with amendments and trades in between."""
        chance, resting = self._chance, list(old)
        places = iter(chance.sample(range(len(old)), len(old)))
        steps = ["renewal"] * _RENEWALS + ["amendment"] * _AMENDMENTS + ["crossing"] * _CROSSINGS
        for _ in range(len(old) // _RENEWALS):
            chance.shuffle(steps)
            for step in steps:
                if step == "renewal":
                    place = next(places)
                    yield _change(CommandType.CANCEL, resting[place][0]), ""
                    resting[place] = new[place]
                    yield new[place]
                elif step == "amendment":
                    yield self._amendment(chance.choice(resting)[0]), ""
                else:
                    yield from self._crossing()

    def _amendment(self, order: CommandRecord) -> CommandRecord:
        terms = {"price": self._deep_price(order.side), "quantity": order.quantity}
        return _change(CommandType.REPLACE, order, flags=OrderFlag.QUANTITY_IS_LEAVES | PREVENT_SELF_TRADE, **terms)

    def _crossing(self) -> Iterator[_Message]:
        """An order joins the queue at the best price, and another takes as many lots from the head of that queue."""
        maker, _ = joining = self._best_order()
        yield joining
        taker, text = self._new_order()
        while taker.instrument != maker.instrument or taker.side == maker.side:
            taker = replace(taker, **self._trader())
        yield replace(taker, time_in_force=TimeInForce.IOC, price=maker.price, quantity=maker.quantity), text

    def _best_order(self) -> _Message:
        order, text = self._new_order()
        return replace(order, price=_price(order.side, 1)), text

    def _deep_order(self) -> _Message:
        order, text = self._new_order()
        order = replace(order, price=self._deep_price(order.side))
        return with_attributes(order, self._chance.randrange(SPECIAL)), text

    def _deep_price(self, side: int) -> int:
        return _price(side, self._chance.randint(2, _LEVELS))

    def _new_order(self) -> _Message:
        """It has no price yet."""
        text = text_id(next(self._names))
        terms = {"ord_type": OrdType.LIMIT, "time_in_force": TimeInForce.GTC, "quantity": self._chance.randint(1, 100)}
        order = CommandRecord(
            CommandType.NEW, flags=PREVENT_SELF_TRADE, cl_ord_id=number_of(text), **terms, **self._trader()
        )
        return order, text

    def _trader(self) -> dict[str, int]:
        """An account keeps to one side of an instrument, because self-trade prevention would thin out the books."""
        turn, account = divmod(self._chance.randrange(4 * len(ACCOUNTS)), len(ACCOUNTS))
        side = Side.BUY if (account // 4 + turn) % 2 else Side.SELL
        return {"account": ACCOUNTS[account], "instrument": instruments_of(ACCOUNTS[account])[turn], "side": side}


def _price(side: int, level: int) -> int:
    return _MIDDLE - level if side == Side.BUY else _MIDDLE + level


def _change(kind: CommandType, order: CommandRecord, **terms: int) -> CommandRecord:
    return CommandRecord(
        kind, instrument=order.instrument, account=order.account, orig_cl_ord_id=order.cl_ord_id, **terms
    )
