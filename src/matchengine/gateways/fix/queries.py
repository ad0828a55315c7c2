"""Answers the questions of a client about instruments and prices, and about its orders, trades and positions.

Rules of this file.  A question has no effect, so one that comes again is answered again.  It has at most _MAX_ANSWERS
answers at once, because a client may leave only so much unread.  For the same reason, a client that is behind gets a
refusal.  To wait for it would hold up its orders, so any further trades follow beside those, as the client reads.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from decimal import Decimal, localcontext
from typing import Final

from matchengine.errors import RefusedError
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.client_connection import ClientLink
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.execution import MessageExecutor
from matchengine.gateways.fix.fix42 import FIX_42
from matchengine.gateways.fix.orders import (
    SIDES,
    account_of,
    check_account,
    check_values,
    is_in_contract,
    is_offered,
    plain_number,
)
from matchengine.gateways.fix.reports import Body, OutgoingMessage, flag, new_id
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time
from matchengine.gateways.fix.trade_capture import TradeCapture
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

_QUOTE: Final = "S"
_SECURITY_DEFINITION: Final = "d"
_SECURITY_LIST: Final = "y"
_POSITIONS_ACK: Final = "AO"
_POSITION_REPORT: Final = "AP"
#: The values of SecurityListRequestType (559) and MassStatusReqType (585) that ask about one symbol.
_FOR_SYMBOL: Final = {559: "0", 585: "1"}

_MAX_ANSWERS: Final = 5_000
#: Instruments in one message.
_FRAGMENT: Final = 100
#: SecurityRequestResult (560) and PosReqResult (728).
_VALID: Final = 0
_NOTHING_FOUND: Final = 2
#: SecurityResponseType (323).
_ACCEPTED: Final = 1
_CANNOT_MATCH: Final = 6
#: QuoteType (537).
_INDICATIVE: Final = 0
#: By the client's side: the tags of price and size.  A buyer gets an offer.
_QUOTED_SIDES: Final = {pb.SIDE_BUY: (133, 135), pb.SIDE_SELL: (132, 134)}
#: The values that are offered, of fields to which FIX gives more.  There are no subscriptions.
_OFFERED: Final = {
    54: ("Side", [*SIDES]),
    263: ("SubscriptionRequestType", ["0"]),
    321: ("SecurityRequestType", ["0", "3"]),
    559: ("SecurityListRequestType", ["0", "4"]),
    569: ("TradeRequestType", ["0", "1"]),
    585: ("MassStatusReqType", ["1", "7"]),
    724: ("PosReqType", ["0"]),
}
#: Requests for trades whose reports have not all been sent.
_MAX_CAPTURES: Final = 8
#: An average price seldom ends by itself.  It has this many decimals, or two more than the prices.
_AVERAGE_DECIMALS: Final = 10
#: Digits of a price times a quantity; Decimal would round to 28.
_DIGITS: Final = 100


class Queries:
    """Answers for the reader's account; ``executor`` knows what the client has heard of its orders."""

    def __init__(
        self, reader: ExchangeReader, executor: MessageExecutor, settings: SessionSettings, market_ns: Callable[[], int]
    ) -> None:
        self._market_ns = market_ns
        self._reader = reader
        self._executor = executor
        self._settings = settings
        self._account = account_of(settings)
        self._captures: asyncio.Queue[tuple[Message, AsyncGenerator[list[OutgoingMessage]]]] = asyncio.Queue()

    async def send_trades(self, link: ClientLink, send: Callable[[OutgoingMessage], None]) -> None:
        """Send the rest of long answers as fast as the client reads, for as long as it is here."""
        request = None
        try:
            while True:
                request, rest = await self._captures.get()
                async with aclosing(rest):
                    async for answers in rest:
                        for answer in answers:
                            send(answer)
                        # The answers are written at the end of this turn of the event loop.
                        await asyncio.sleep(0)
                        await link.until_read()
                request = None
                self._captures.task_done()
        finally:
            waiting = [self._captures.get_nowait()[0] for _ in range(self._captures.qsize())]
            for each in filter(None, (request, *waiting)):
                send(reports.refusal(each, "the connection has ended before the last trade was sent; ask again"))
                self._captures.task_done()

    async def until_sent(self) -> None:
        """Return when :meth:`send_trades` has nothing left to send."""
        await self._captures.join()

    async def answer(self, request: Message, *, is_behind: bool) -> list[OutgoingMessage]:
        """The answers to a checked message of a type in :data:`matchengine.gateways.fix.messages.QUERIES`."""
        if is_behind:
            return _refusal(request, "earlier messages are still unread; ask again")
        try:
            check_account(request, self._settings)
            check_values(request, _OFFERED)
        except ValueError as error:
            return _refusal(request, str(error))
        is_for_symbol = any(request.get(tag) == value for tag, value in _FOR_SYMBOL.items())
        if is_for_symbol and not request.get(Tag.Symbol):
            return _refusal(request, "Symbol(55) is missing")
        answer = {
            "x": self._instruments,
            "c": self._definitions,
            "AF": self._orders,
            "AD": self._trades,
            "AN": self._positions,
            "R": self._quote,
        }[request.type]
        return await answer(request)

    async def _listed(self, request: Message) -> list[pb.Instrument]:
        known = (await self._reader.instruments(symbol=request.get(Tag.Symbol), listed_only=True)).instruments
        return [each for each in known if is_offered(each)]

    async def _definitions(self, request: Message) -> list[OutgoingMessage]:
        found = await self._listed(request)
        if len(found) > _MAX_ANSWERS:
            return _refusal(request, f"more than {_MAX_ANSWERS} instruments are listed; name a Symbol(55)")
        # TotalNumSecurities, which 4.2 requires here and 4.4 does not allow.
        total: Body = [(393, len(found))] if request.begin == FIX_42 else []
        bodies: list[Body] = [[(323, _ACCEPTED), *_definition(each)] for each in found] or [[(323, _CANNOT_MATCH)]]
        name = (320, request.get(320))
        return [OutgoingMessage(_SECURITY_DEFINITION, [name, (322, new_id()), *total, *body]) for body in bodies]

    async def _instruments(self, request: Message) -> list[OutgoingMessage]:
        found = await self._listed(request)
        name = (320, request.get(320))
        if not found:
            return [OutgoingMessage(_SECURITY_LIST, [name, (322, new_id()), (560, _NOTHING_FOUND)])]
        answers = []
        for first in range(0, len(found), _FRAGMENT):
            some = found[first : first + _FRAGMENT]
            body: Body = [name, (322, new_id()), (560, _VALID), (393, len(found))]
            body += [(893, flag(some[-1] is found[-1])), (146, len(some))]
            for each in some:
                # FIX 4.4 has no field for the tick size.
                body += [(55, each.symbol), (561, each.lot_size), (58, f"tick size {each.tick_size}")]
            answers.append(OutgoingMessage(_SECURITY_LIST, body))
        return answers

    async def _orders(self, request: Message) -> list[OutgoingMessage]:
        found: list[pb.OrderResponse] = []
        async with aclosing(self._reader.order_pages(symbol=request.get(Tag.Symbol))) as pages:
            async for page in pages:
                found += (order for order in page.orders if _has_side(request, order) and not is_in_contract(order))
                if len(found) > _MAX_ANSWERS:
                    text = f"more than {_MAX_ANSWERS} orders are open; name a Symbol(55) and a Side(54)"
                    return _refusal(request, text)
        name, statuses = (584, request.get(584)), await self._executor.statuses(found)
        if not statuses:
            answer = reports.no_order(request, self._account)
            answer.body.extend([name, (911, 0), (912, "Y")])
            return [answer]
        for status in statuses:
            status.body.extend([name, (911, len(statuses)), (912, flag(status is statuses[-1]))])
        return statuses

    async def _trades(self, request: Message) -> list[OutgoingMessage]:
        """The first answers; :meth:`send_trades` sends the others."""
        if self._captures.qsize() >= _MAX_CAPTURES:
            return _refusal(request, f"{_MAX_CAPTURES} requests for trades wait for their answers; ask again")
        try:
            capture = TradeCapture(request, self._reader, self._account)
            answers = capture.answers()
            first = await anext(answers)
        except (ValueError, RefusedError) as error:
            return _refusal(request, str(error))
        if capture.is_done:
            await answers.aclose()
        else:
            self._captures.put_nowait((request, answers))
        return first

    async def _positions(self, request: Message) -> list[OutgoingMessage]:
        symbol = request.get(Tag.Symbol)
        # The overview has the instruments of the positions.
        status = await self._reader.account_status(
            with_overview=True, omit_assets=True, omit_settled=True, symbol=symbol
        )
        offered = {each.symbol for each in status.overview.instruments if is_offered(each)}
        listed = (each for each in status.positions if not each.delisted and each.symbol in offered)
        found = [each for each in listed if symbol in ("", each.symbol)]
        account = self._account
        shared: Body = [(710, request.get(710)), (727, len(found)), (728, _VALID if found else _NOTHING_FOUND)]
        # One party is required: the account of the positions.
        shared += [(453, 1), (448, account), (447, "D"), (452, 38), (1, account), (581, request.get(581))]
        answers = [OutgoingMessage(_POSITIONS_ACK, [(721, new_id()), (729, 0), *shared])]
        today = format_time(self._market_ns())[:8]
        for position in found:
            body: Body = [(721, new_id()), (715, today), *shared, *_position(position)]
            answers.append(OutgoingMessage(_POSITION_REPORT, body))
        return answers

    async def _quote(self, request: Message) -> list[OutgoingMessage]:
        """The average price of a quantity in the book, on one side or on both."""
        if len(request.all(Tag.Symbol)) != 1 or not request.get(Tag.OrderQty):
            return _refusal(request, "a QuoteRequest has one Symbol(55), with an OrderQty(38)")
        symbol = request.get(Tag.Symbol)
        body: Body = [(131, request.get(131)), (117, new_id()), (537, _INDICATIVE), (55, symbol)]
        has_price = False
        for side in [SIDES[request.get(Tag.Side)]] if request.get(Tag.Side) else _QUOTED_SIDES:
            price_tag, size_tag = _QUOTED_SIDES[side]
            try:
                found = await self._reader.quote(symbol, side, plain_number(request.get(Tag.OrderQty)))
            except RefusedError as error:
                return _refusal(request, str(error))
            body.append((size_tag, found.filled_quantity))
            if Decimal(found.filled_quantity):
                has_price = True
                body.append((price_tag, _average_price(found.amount, found.filled_quantity)))
        # FIX has no Quote without a price.
        return (
            [OutgoingMessage(_QUOTE, body)] if has_price else _refusal(request, "the book has no order to trade with")
        )


def _definition(instrument: pb.Instrument) -> Body:
    currency: Body = [(15, instrument.assets.quote)] if instrument.HasField("assets") else []
    # Neither version has a field for the tick size, and 4.2 has none for the lot size.
    sizes = f"tick size {instrument.tick_size}, lot size {instrument.lot_size}"
    return [(55, instrument.symbol), *currency, (58, sizes), (561, instrument.lot_size)]


def _has_side(request: Message, order: pb.OrderResponse) -> bool:
    """Whether an order has the side that a request names, if it names one."""
    return SIDES.get(request.get(Tag.Side), order.side) == order.side


def _average_price(notional: str, quantity: str) -> str:
    """The price at which a quantity above 0 is worth ``notional``, which has the decimals of both."""
    decimals = max(_AVERAGE_DECIMALS, len(notional.partition(".")[2]) - len(quantity.partition(".")[2]) + 2)
    with localcontext(prec=_DIGITS):
        return f"{round(Decimal(notional) / Decimal(quantity), decimals).normalize():f}"


def _position(position: pb.Position) -> Body:
    # The settlement prices are required, but the exchange settles nothing.
    body: Body = [(55, position.symbol), (730, 0), (731, 2), (734, 0)]
    body += [(702, 1), (703, "TOT"), (704, position.bought or 0), (705, position.sold or 0)]
    return [*body, (753, 1), (707, "CASH"), (708, position.cash or 0)]


def _refusal(request: Message, text: str) -> list[OutgoingMessage]:
    return [reports.refusal(request, text)]
