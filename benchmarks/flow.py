"""The packed commands that the benchmarks send: a flow of orders, a venue's settings, and a large book."""

import hashlib
import pickle
import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cache, partial
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from matchengine.exchange import codec
from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.codec import Attributes, CommandRecord, CommandType, OrderFlag, OrdType, Side, TimeInForce
from matchengine.exchange.layout import KIND_RULES, KIND_TEXT_ORDERS
from matchengine.exchange.money_codec import AssetNaming, FundingRequest, pack_asset, pack_funding, pack_naming
from matchengine.exchange.types import Limit, MovementKind, Rule, SelfTrade
from matchengine.readers.recordings.flash import load_flash

ROOT = Path(__file__).resolve().parents[1]
SYMBOL = "BENCH"
VENUE, DEEP, LONE = "a venue", "a venue with deep books", "lone orders"
FUTURES = "a venue with contracts"
#: Messages in a batch; the attributes of an order do not count.
BATCH = 1_000
ACCOUNTS = range(1, 1_001)
VENUE_INSTRUMENTS = range(1, 17)
#: The flow of futures has a contract in the place of each instrument.
CONTRACTS = range(17, 33)
BOOK_INSTRUMENTS = range(1, 1_001)
#: A venue's fees in millionths, and its limits: each order is checked against them, but none reaches them.
MAKER_FEE, TAKER_FEE, _MAX_SIZE = 100, 300, 10**12
#: The number of a venue's currency, which has cents; those of its shares follow.  No account runs out of either.
CASH, _CENTS, _SHARES = 1, 10**15, 10**10
#: It gets the fees, and does not trade.
FEE_ACCOUNT = 0

#: Of this many orders of a venue that may rest, one is a stop order and one an iceberg.
SPECIAL, _STOP, _ICEBERG = 50, 0, 1
#: The price at which every flow begins, in ticks.
MIDDLE_PRICE = 10_000
#: How far a stop price is from the order's limit, in ticks.
_STOP_DISTANCE = 500
PREVENT_SELF_TRADE = SelfTrade.CANCEL_OLDEST * OrderFlag.SELF_TRADE
_LONE_MESSAGES = 50_000
_FUTURES_BATCHES = 20

limit_order = partial(
    CommandRecord, CommandType.NEW, ord_type=OrdType.LIMIT, time_in_force=TimeInForce.GTC, instrument=1, account=1
)


@dataclass(frozen=True)
class Flow:
    """The same messages in three forms.  The full batches leave empty books, so they can repeat."""

    name: str
    #: For VENUE, and for its first messages as LONE, each in a batch of its own, and as FUTURES.
    batches: dict[str, list[bytes]]


def full_flow(data: Path) -> Flow:
    """The published flow if the test data is there, or else a generated one of its size."""
    path = data / "flash" / "normal.bin.xz"
    if path.exists():
        return kept("normal", lambda: _flow("`normal`", load_flash(path).workload.commands))
    return kept("generated", lambda: generated_flow(1_000_000))


def kept[T](name: str, make: Callable[[], T]) -> T:
    """A flow takes many seconds to make, so it is kept in build/ until the code of the flows changes."""
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, sorted(Path(__file__).parent.glob("*flow.py"))))).digest()
    path = ROOT / "build" / "flows" / name
    if path.exists() and (stored := path.read_bytes()).startswith(digest):
        return pickle.loads(memoryview(stored)[len(digest) :])
    flow = make()
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_suffix(".new")
    unfinished.write_bytes(digest + pickle.dumps(flow))
    unfinished.replace(path)
    return flow


def generated_flow(orders: int) -> Flow:
    """New orders around a moving price; each is followed by the cancel or the amendment of a recent one."""
    chance = random.Random(1)
    commands, middle = [], MIDDLE_PRICE
    for name in range(1, orders + 1):
        side = chance.choice((Side.BUY, Side.SELL))
        middle += chance.choice((-1, 0, 1))
        away = int(chance.expovariate(0.1)) + chance.randint(-1, 1)
        fields = {"price": middle - away if side is Side.BUY else middle + away, "quantity": chance.randint(1, 100)}
        time_in_force = TimeInForce.IOC if chance.random() < 0.15 else TimeInForce.GTC
        commands.append(limit_order(side, time_in_force=time_in_force, cl_ord_id=name, **fields))
        target = {"account": 1, "orig_cl_ord_id": max(1, name - int(chance.expovariate(0.01)))}
        if chance.random() < 0.8:
            commands.append(CommandRecord(CommandType.CANCEL, **target))
        else:
            commands.append(CommandRecord(CommandType.REPLACE, flags=OrderFlag.QUANTITY_IS_LEAVES, **target, **fields))
    return _flow("generated", b"".join(command.pack() for command in commands))


def _flow(name: str, commands: bytes) -> Flow:
    """From packed commands of account 1 in instrument 1.  In the last batch, each account cancels all its orders."""
    size = BATCH * codec.COMMAND_BYTES
    parts = [commands[start : start + size] for start in range(0, len(commands) - size + 1, size)][:-1]
    cancels = [CommandRecord(CommandType.CANCEL_ALL, account=account).pack() for account in ACCOUNTS]
    last = codec.pack_batch(b"".join(cancels))
    venue = [*(text_batch(map(_at_a_venue, codec.unpack_commands(part))) for part in parts), last]
    lone = [text_batch([_at_a_venue(command)]) for command in islice(codec.unpack_commands(commands), _LONE_MESSAGES)]
    futures = [text_batch(map(_in_a_contract, codec.unpack_commands(part))) for part in parts[:_FUTURES_BATCHES]]
    return Flow(name, {VENUE: venue, LONE: lone, FUTURES: [*futures, last]})


def instruments_of(account: int) -> range:
    """The four instruments of a venue in which an account trades."""
    return VENUE_INSTRUMENTS[account % 4 :: 4]


def _at_a_venue(command: CommandRecord) -> tuple[CommandRecord, str]:
    """The command as a venue gets it, and the text of a new id.  The order's id decides all that is added."""
    name = command.orig_cl_ord_id or command.cl_ord_id
    account, text = ACCOUNTS[name % len(ACCOUNTS)], text_id(name)
    number = number_of(text)
    instrument, kind = instruments_of(account)[number % 4], number // 4 % SPECIAL
    command = replace(command, account=account, instrument=instrument)
    if command.type != CommandType.NEW:
        # An amendment names self-trade prevention anew; a waiting stop keeps its own.
        prevention = PREVENT_SELF_TRADE if command.type == CommandType.REPLACE and kind != _STOP else 0
        return replace(command, orig_cl_ord_id=number, flags=command.flags | prevention), ""
    command = replace(command, cl_ord_id=number, flags=PREVENT_SELF_TRADE)
    return with_attributes(command, kind) if command.time_in_force == TimeInForce.GTC else command, text


def _in_a_contract(command: CommandRecord) -> tuple[CommandRecord, str]:
    """As :func:`_at_a_venue`.  Contracts have no icebergs, and their stop orders are conditional orders."""
    command, text = _at_a_venue(command)
    attributes = command.attributes if command.ord_type == OrdType.STOP_LIMIT else None
    return replace(command, instrument=CONTRACTS[command.instrument - 1], attributes=attributes), text


def with_attributes(order: CommandRecord, kind: int) -> CommandRecord:
    """The order as a stop order, as an iceberg or unchanged, by its kind, which is below SPECIAL."""
    if kind == _STOP:
        stop_price = order.price + (_STOP_DISTANCE if order.side == Side.BUY else -_STOP_DISTANCE)
        return replace(order, ord_type=OrdType.STOP_LIMIT, attributes=Attributes(stop_price=stop_price))
    if kind == _ICEBERG:
        return replace(order, attributes=Attributes(display_quantity=1 + order.quantity // 4))
    return order


def text_id(name: int) -> str:
    """A client id of 16 characters.  With UUIDs, a full batch would be too large."""
    return f"ORD-{name:012}"


def text_batch(commands: Iterable[tuple[CommandRecord, str]]) -> bytes:
    records, texts = [], []
    for command, text in commands:
        records.append(command.pack())
        if text:
            texts.append(pack_text(command.account, text))
    return codec.pack_batch(b"".join(records), KIND_TEXT_ORDERS) + b"".join(texts)


def single_order(account: int, name: int) -> bytes:
    """A batch with an order for one lot at 100; a buy if its id is odd."""
    side = Side.BUY if name % 2 else Side.SELL
    return codec.pack_batch(limit_order(side, account=account, cl_ord_id=name, price=100, quantity=1).pack())


def listings(instruments: Iterable[int]) -> list[bytes]:
    """The batches that add the instruments; the first is SYMBOL."""
    symbols = (SYMBOL if number == 1 else f"{SYMBOL}{number}" for number in instruments)
    return [codec.pack_definition(codec.Definition(symbol.encode(), 0, 0, 1, 1)) for symbol in symbols]


def settings() -> list[bytes]:
    """The instruments, rules, limits and funds of a venue, which come before its orders."""
    rules = {Rule.POSITIONS: 1, Rule.MAKER_FEE: MAKER_FEE, Rule.TAKER_FEE: TAKER_FEE}
    records = [
        codec.pack_setting(CommandType.SET_RULE, rule, value, instrument)
        for instrument in VENUE_INSTRUMENTS
        for rule, value in rules.items()
    ]
    records += [
        codec.pack_setting(CommandType.SET_LIMIT, limit, _MAX_SIZE, instrument, account)
        for account in ACCOUNTS
        for instrument in instruments_of(account)
        for limit in (Limit.MAX_ORDER_QUANTITY, Limit.MAX_ORDER_AMOUNT, Limit.MAX_POSITION)
    ]
    batches = listings(VENUE_INSTRUMENTS) + [codec.pack_batch(b"".join(part), KIND_RULES) for part in parts_of(records)]
    return batches + _money()


def _money() -> list[bytes]:
    """The batches that give each instrument its assets, and each account funds for its instruments."""
    batches = [pack_asset("USD", 2)]
    for number in VENUE_INSTRUMENTS:
        naming = AssetNaming(number, CASH + number, CASH, FEE_ACCOUNT, max_fee=TAKER_FEE)
        batches += [pack_asset(f"SHARE{number}", 0), pack_naming(naming)]
    deposits = (
        FundingRequest(MovementKind.DEPOSIT, "bank", account=account, asset=asset, amount=amount)
        for account in ACCOUNTS
        for asset, amount in ((CASH, _CENTS), *((CASH + number, _SHARES) for number in instruments_of(account)))
    )
    return [*batches, *map(pack_funding, parts_of(deposits))]


@cache
def large_book(orders: int) -> list[bytes]:
    """Orders at 100 prices in each instrument; bids are below all offers."""
    parts = parts_of(_resting_order(name).pack() for name in range(1, orders + 1))
    return [codec.pack_batch(b"".join(part)) for part in parts]


def _resting_order(name: int) -> CommandRecord:
    turn, place = divmod(name, len(BOOK_INSTRUMENTS))
    side, price = (Side.BUY, 1 + turn % 100) if turn % 2 else (Side.SELL, 1_000 + turn % 100)
    # A prime, so that each account has orders in all instruments.
    account = 1 + name % 997
    return limit_order(
        side, instrument=BOOK_INSTRUMENTS[place], account=account, cl_ord_id=name, price=price, quantity=10
    )


def parts_of(things: Iterable, size: int = BATCH) -> Iterator[list]:
    remaining = iter(things)
    return iter(lambda: [*islice(remaining, size)], [])
