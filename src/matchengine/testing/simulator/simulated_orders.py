"""Random orders of all kinds, so close to each other that they meet, are triggered, and end.

Rules of this file. No two batches of a client are equal, because each has a ``cl_ord_id`` of its own. The exchange
rejects some of the commands.
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.codec import (
    BATCH_HEADER_BYTES,
    Attributes,
    CommandRecord,
    Conditions,
    batch_header,
    pack_batch,
    unpack_commands,
)
from matchengine.exchange.gateway_sessions import (
    GatewaySession,
    SessionAction,
    SessionChange,
    pack_changes,
    pack_ordered_changes,
)
from matchengine.exchange.layout import (
    KIND_ORDERS,
    KIND_SESSION_ORDERS,
    KIND_TEXT_ORDERS,
)
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    ConditionFlag,
    OrderFlag,
    OrdType,
    Peg,
    SelfTrade,
    Side,
    TimeInForce,
    Trail,
)
from matchengine.testing.simulator.chance import Chance
from matchengine.testing.simulator.futures_orders import futures_command
from matchengine.testing.simulator.market_operator import ACCOUNTS, TradedInstrument, is_administrator
from matchengine.testing.simulator.timeline import EPOCH_NS

_WIDTH: Final = 6
#: More commands than one sector of a disk holds.
_LARGEST: Final = 24
#: The second leg of an OCO pair has the id of the first one and this.
_OCO_LEG: Final = 2**32
_SECOND_NS: Final = 1_000_000_000
#: One in this many batches is for the session of a gateway, and these are claims.
_EVERY: Final = 8
_CLAIMS: Final = (8, 48, 160, 800)
#: How often a command is for any account instead of the client's own.
_FOR_OTHERS: Final = 0.05
#: Orders that name a time end within the first seconds of a simulation.
_LONGEST_S: Final = 20

_GTC: Final = (OrdType.LIMIT, TimeInForce.GTC)
_STOP: Final = (OrdType.STOP, TimeInForce.GTC)
#: Types of orders with their times in force, beside the usual one.
_SPECIAL: Final = (
    (OrdType.MARKET, TimeInForce.IOC),
    (OrdType.LIMIT, TimeInForce.IOC),
    (OrdType.LIMIT, TimeInForce.FOK),
    (OrdType.LIMIT, TimeInForce.DAY),
    (OrdType.LIMIT, TimeInForce.GTC),
    (OrdType.LIMIT, TimeInForce.GTD),
    (OrdType.LIMIT, TimeInForce.AT_THE_OPENING),
    (OrdType.LIMIT, TimeInForce.AT_THE_CLOSE),
    (OrdType.STOP, TimeInForce.DAY),
    (OrdType.STOP_LIMIT, TimeInForce.GTC),
    (OrdType.STOP_LIMIT, TimeInForce.GTD),
)
_FLAGS: Final = (0, 0, 0, OrderFlag.POST_ONLY, *(choice * OrderFlag.SELF_TRADE for choice in SelfTrade))
#: What a change names: price and total, price and open quantity, only a price, only a total.
_CHANGES: Final = (0, OrderFlag.QUANTITY_IS_LEAVES, OrderFlag.KEEP_QUANTITY, OrderFlag.KEEP_PRICE)
#: One in this many commands has conditions with one of these flags.
_CONDITIONAL: Final = 5
_OF_NEW_ORDERS: Final = (
    ConditionFlag.CANCEL_FIRST,
    ConditionFlag.CANCEL_FIRST | ConditionFlag.ALLOW_CANCEL_FAILURE,
    ConditionFlag.REJECT_IF_REACHED,
    ConditionFlag.LINKED,
)
_OF_AMENDMENTS: Final = (ConditionFlag.ONLY_NEW, ConditionFlag.ONLY_PARTIALLY_FILLED, ConditionFlag.ONLY_LOWER)


def random_batch(chance: Chance, client: int, number: int, instruments: Sequence[TradedInstrument]) -> bytes:
    """The batch with this number of a client in these instruments: mostly few commands, and nearly all its own."""
    batch = _any_batch(chance, client, number, instruments)
    return batch if number % _EVERY or not is_administrator(client) else _for_session(batch, client, number)


def _any_batch(chance: Chance, client: int, number: int, instruments: Sequence[TradedInstrument]) -> bytes:
    first = number * _LARGEST
    if chance.happens(0.05):
        text = f"order-{first}"
        records = random_order(chance, client, number_of(text), instruments)
        return pack_batch(records, KIND_TEXT_ORDERS) + pack_text(client, text)
    records = random_order(chance, client, first, instruments)
    for other in range(first + 1, first + 1 + chance.skewed(0, _LARGEST)):
        account = chance.randrange(ACCOUNTS[0], ACCOUNTS[1] + 1) if chance.happens(_FOR_OTHERS) else client
        records += _command(chance, account, other, instruments)
    return pack_batch(_with_conditions(records, number) if instruments[0].has_assets else records)


def _with_conditions(records: bytes, number: int) -> bytes:
    """The records of the batch with this number, with conditions for some commands.  This takes no random numbers."""
    commands = [*unpack_commands(records)]
    for position in range(-number % _CONDITIONAL, len(commands), _CONDITIONAL):
        command, turn = commands[position], (number + position) // _CONDITIONAL
        if command.type == CommandType.NEW:
            flags = _OF_NEW_ORDERS[turn % len(_OF_NEW_ORDERS)]
            before = (number - 1) * _LARGEST if flags & ConditionFlag.CANCEL_FIRST else 0
            commands[position] = replace(command, conditions=Conditions(flags, orig_cl_ord_id=before))
        else:
            # Clients do not read their answers, so they guess ids; most are those of other accounts or of ended orders.
            given = Conditions(_OF_AMENDMENTS[turn % len(_OF_AMENDMENTS)], order_id=turn % 2 * number)
            commands[position] = replace(command, conditions=given)
    return b"".join(command.pack() for command in commands)


def _for_session(batch: bytes, client: int, number: int) -> bytes:
    """The batch as one of a gateway's session, or a claim.

    Two clients share the session, and do not know which of them has claimed it last.  This takes no random numbers, so
    the other batches are those that there would be without sessions.
    """
    # Half of the time, a client takes the session for its own.
    claims = sum(number > claimed for claimed in _CLAIMS)
    numbers = GatewaySession(max(0, 2 * claims - number // _EVERY % 2), number, number, client, number)
    if number in _CLAIMS:
        return pack_changes([SessionChange(SessionAction.CLAIM, "session", numbers)])
    header = batch_header(batch)
    if header.kind != KIND_ORDERS:
        return batch
    change = SessionChange(SessionAction.STORE, "session", numbers)
    orders = pack_batch(batch[BATCH_HEADER_BYTES:], KIND_SESSION_ORDERS)
    return orders + pack_ordered_changes([(0, header.count, change)])


def _command(chance: Chance, client: int, cl_ord_id: int, instruments: Sequence[TradedInstrument]) -> bytes:
    """A command of any kind; what amends names an order of this client's recent ones, open or not."""
    what = chance.random()
    if what < 0.5:
        return random_order(chance, client, cl_ord_id, instruments)
    if what < 0.52:
        return _cancel_all(chance, client)
    target = max(_LARGEST, (cl_ord_id // _LARGEST - chance.skewed(0, 40)) * _LARGEST)
    quantity = chance.randrange(1, 20)
    if what < 0.8:
        return CommandRecord(CommandType.CANCEL, account=client, orig_cl_ord_id=target).pack()
    if what < 0.9:
        return CommandRecord(CommandType.REDUCE, account=client, orig_cl_ord_id=target, quantity=quantity).pack()
    if (first := instruments[0]).has_assets and chance.happens(0.2):
        stop = Attributes(stop_price=first.price + chance.randrange(-_WIDTH, _WIDTH + 1))
        return CommandRecord(
            CommandType.REPLACE,
            flags=OrderFlag.KEEP_PRICE,
            account=client,
            orig_cl_ord_id=target,
            quantity=quantity,
            attributes=stop,
        ).pack()
    flags = chance.choice(_CHANGES)
    price = (
        0 if flags == OrderFlag.KEEP_PRICE else chance.choice(instruments).price + chance.randrange(-_WIDTH, _WIDTH + 1)
    )
    quantity *= flags != OrderFlag.KEEP_QUANTITY
    return CommandRecord(
        CommandType.REPLACE, flags=flags, account=client, orig_cl_ord_id=target, price=price, quantity=quantity
    ).pack()


def _cancel_all(chance: Chance, client: int) -> bytes:
    """Now, or after up to two seconds."""
    timer = None if chance.happens(0.3) else Attributes(expire_time=chance.randrange(0, 2 * _SECOND_NS))
    return CommandRecord(CommandType.CANCEL_ALL, account=client, attributes=timer).pack()


def random_order(chance: Chance, client: int, cl_ord_id: int, instruments: Sequence[TradedInstrument]) -> bytes:
    """A new order, mostly a limit order without more to it, or an OCO pair; in a contract, any command."""
    side = Side.BUY if chance.happens(0.5) else Side.SELL
    up = 1 if side is Side.BUY else -1
    traded = chance.choice(instruments)
    if traded.is_contract:
        return futures_command(chance, client, cl_ord_id, traded)
    usual = traded.price
    limit = usual - up * chance.randrange(-2, _WIDTH)
    quantity = chance.randrange(1, 20)

    def new(how: tuple[int, int], attributes: Attributes | None = None, flags: int = 0, name: int = cl_ord_id) -> bytes:
        price = limit if how[0] in (OrdType.LIMIT, OrdType.STOP_LIMIT) else 0
        return CommandRecord(
            CommandType.NEW,
            side,
            *how,
            flags=flags,
            instrument=traded.number,
            account=client,
            cl_ord_id=name,
            price=price,
            quantity=quantity,
            attributes=attributes,
        ).pack()

    if traded.has_assets and chance.happens(0.2):
        how, attributes = _rare_kind(chance, usual - up * chance.randrange(0, _WIDTH))
        quantity *= usual if attributes.flags & AttributeFlag.BY_AMOUNT else 1
        return new(how, attributes)
    kind = chance.random()
    if kind < 0.6:
        return new(_GTC)
    stop = usual + up * chance.randrange(0, _WIDTH)
    if kind < 0.65:
        return new(_GTC) + new(_STOP, Attributes(stop_price=stop, oco_leg=cl_ord_id), name=cl_ord_id ^ _OCO_LEG)
    if kind < 0.7:
        return new(_STOP, Attributes(stop_price=chance.randrange(1, _WIDTH), trail=Trail.TICKS))
    if kind < 0.75:
        return new(_GTC, Attributes(peg=chance.choice(tuple(Peg))))
    how = chance.choice(_SPECIAL)
    return new(how, _fitting_attributes(chance, *how, stop), chance.choice(_FLAGS))


def _rare_kind(chance: Chance, good_price: int) -> tuple[tuple[int, int], Attributes]:
    """A take-profit or trailing stop that waits for ``good_price``, an order by amount, or one for an auction."""
    waiting = Attributes(stop_price=2, trail=Trail.TICKS, min_quantity=good_price, flags=AttributeFlag.ACTIVATION)
    return chance.choice(
        (
            (_STOP, Attributes(stop_price=good_price, flags=AttributeFlag.TAKE_PROFIT)),
            (_STOP, waiting),
            ((OrdType.MARKET, TimeInForce.IOC), Attributes(flags=AttributeFlag.BY_AMOUNT)),
            ((OrdType.LIMIT, TimeInForce.IOC), Attributes(flags=AttributeFlag.BY_AMOUNT)),
            ((OrdType.MARKET, TimeInForce.DAY), Attributes()),
        )
    )


def _fitting_attributes(chance: Chance, ord_type: OrdType, time_in_force: TimeInForce, stop: int) -> Attributes:
    """What fits an order of this type and time in force."""
    is_stop, has_limit = ord_type >= OrdType.STOP, ord_type in (OrdType.LIMIT, OrdType.STOP_LIMIT)
    display = chance.randrange(0, 4) if has_limit and time_in_force not in (TimeInForce.IOC, TimeInForce.FOK) else 0
    least = 0 if is_stop or chance.happens(0.7) else 2
    end = EPOCH_NS + chance.randrange(1, _LONGEST_S) * _SECOND_NS if time_in_force == TimeInForce.GTD else 0
    return Attributes(stop_price=stop * is_stop, display_quantity=display, min_quantity=least, expire_time=end)
