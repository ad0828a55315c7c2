"""``matchengine instrument set`` and ``matchengine instrument status``."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Any, TypedDict, cast, get_type_hints

from cyclopts import Parameter
from rich.table import Table

from matchengine.cli.calls import with_client, with_reader
from matchengine.cli.exits import Exit, complain
from matchengine.cli.instrument_assets import (
    BaseAsset,
    FeeAccount,
    FeeMode,
    MaxFee,
    QuoteAsset,
    given_assets,
    require_both,
)
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls, whole
from matchengine.cli.show import clock, console, moment, phase_name, to_json
from matchengine.util.times import SECOND_NS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import (
    RULE_RANGES,
    PhaseName,
    RuleArguments,
    WrittenRules,
    assets_of,
    phase_of,
    time_of_day_ns,
)
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader


def _time_of_day(_: Any, tokens: Any) -> int:
    return time_of_day_ns(tokens[0].value)


TimeOfDay = Annotated[int | None, Parameter(converter=cast("Callable[..., int]", _time_of_day), metavar="HH:MM")]

if TYPE_CHECKING:
    _RuleOptions = WrittenRules
else:
    # Programs may pass a Decimal or an int, but an option is always a text.
    _RuleOptions = TypedDict(
        "_RuleOptions",
        {name: bool if hint is bool else str for name, hint in get_type_hints(WrittenRules).items()},
        total=False,
    )
    _RuleOptions.__doc__ = WrittenRules.__doc__


def set_(
    symbol: str,
    /,
    *,
    phase: PhaseName | None = None,
    written: Annotated[_RuleOptions | None, Parameter(name="*")] = None,
    auction_time: Annotated[int | None, whole(*RULE_RANGES["auction_time"])] = None,
    maker_fee: Annotated[int | None, whole(*RULE_RANGES["maker_fee"])] = None,
    taker_fee: Annotated[int | None, whole(*RULE_RANGES["taker_fee"])] = None,
    base: BaseAsset = None,
    quote: QuoteAsset = None,
    fee_mode: FeeMode = None,
    max_fee: MaxFee = None,
    fee_account: FeeAccount = None,
    price_digits: Annotated[int | None, whole(*RULE_RANGES["price_digits"])] = None,
    refresh_seed: Annotated[int | None, whole(*RULE_RANGES["refresh_seed"])] = None,
    continuous_at: TimeOfDay = None,
    pre_open_at: TimeOfDay = None,
    opening_auction_at: TimeOfDay = None,
    closing_auction_at: TimeOfDay = None,
    closed_at: TimeOfDay = None,
    cancel_orders: Annotated[bool, Parameter(negative="")] = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
) -> int:
    """Set an instrument's trading phase, limits, fees, assets or daily schedule.

    Example: `matchengine instrument set ACME --phase opening-auction`

    Rules that you do not specify stay unchanged. To remove a rule, set a limit to `""` or a time to `never`. Times are
    in UTC. See docs/reference/risk.md and docs/reference/auctions.md.

    The assets, `--fee-mode` and `--max-fee` are applied before the other options, and require an empty book. See
    docs/reference/money.md.

    Parameters
    ----------
    symbol
        The instrument.
    phase
        Switch the instrument to this trading phase now.
    auction_time
        Duration of a volatility auction in seconds. With 0, the auction lasts until a command ends it.
    maker_fee
        Fee for the resting order of a trade, in millionths of the notional: 1000 is 0.1%. A negative fee is a rebate.
        Fees require assets or `--positions`.
    taker_fee
        Fee for the incoming order of a trade, in millionths of the notional.
    price_digits
        Maximum number of significant digits in a price, so that higher prices move in larger steps. Digits are counted
        in ticks: with 3 digits and a tick size of 0.01, the step is 0.01 up to 10, and 0.10 from there up to 100.
    refresh_seed
        A random seed, any number above 0, that makes iceberg orders display a varying quantity each time they refresh.
        The seed is never shown.
    continuous_at
        When continuous trading begins every day, such as 09:30.
    pre_open_at
        When the pre-open phase begins every day. In this phase, orders are collected but not matched.
    opening_auction_at
        When the opening auction begins every day.
    closing_auction_at
        When the closing auction begins every day.
    closed_at
        When the market closes every day, which ends the trading day.
    cancel_orders
        After applying the other options, cancel the open orders of all accounts in the instrument.

    """
    # Each option that is a rule has the name of its field in the protocol.
    given, fields = dict(locals()), pb.InstrumentRules.DESCRIPTOR.fields_by_name
    rules = {name: value for name, value in given.items() if name in fields and value is not None}
    rules |= written or {}
    if phase is not None:
        rules["phase"] = phase_of(phase)
    if auction_time is not None:
        rules["auction_time"] = auction_time * SECOND_NS
    assets = given_assets(given)
    if not (rules or assets or cancel_orders):
        complain("give at least one rule, for example --phase halted")
        return Exit.USAGE

    async def send(client: ExchangeClient) -> None:
        if assets:
            async with ExchangeReader(addresses, tls=tls) as reader:
                wanted = assets_of((await reader.instrument_status(symbol)).instrument) | assets
            require_both(symbol, wanted)
            await client.set_assets(symbol, **wanted)
        if rules or cancel_orders:
            await client.set_rules(symbol, cancel_orders=cancel_orders, **cast("RuleArguments", rules))

    with_client(addresses, tls, send, name="instrument")
    return Exit.OK


def status(
    symbol: str,
    /,
    *,
    follow: Annotated[bool, Parameter(negative="")] = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
    json: Json = False,
) -> int:
    """Show an instrument's phase and rules, and the indicative result of an auction.

    Example: `matchengine instrument status ACME`

    Parameters
    ----------
    symbol
        The instrument.
    follow
        Print the status again after each change, until Ctrl-C.

    """

    async def read(reader: ExchangeReader) -> None:
        if not follow:
            _show(await reader.instrument_status(symbol), json=json)
            return
        known: pb.InstrumentStatusResponse | None = None
        async for found in reader.follow_status(symbol):
            if known is None or found.gap or found.phase_changes or _facts(found) != _facts(known):
                _show(found, json=json)
            known = found

    with_reader(addresses, tls, read)
    return Exit.OK


def _facts(status: pb.InstrumentStatusResponse) -> dict[str, Any]:
    """Everything but the moment."""
    moment = ("index", "exchange_time", "sequence", "phase_changes", "gap")
    return {field.name: value for field, value in status.ListFields() if field.name not in moment}


def _show(status: pb.InstrumentStatusResponse, *, json: bool) -> None:
    if json:
        print(to_json(status), flush=True)
        return
    table = Table(show_header=False)
    for name, value in _rows(status):
        table.add_row(name, value)
    console().print(table)


def _rows(status: pb.InstrumentStatusResponse) -> list[tuple[str, str]]:
    rows = [("phase", phase_name(status.rules.phase))]
    if status.gap:
        rows.append(("gap", "earlier phases may be missing"))
    rows += [(f"began at {clock(each.exchange_time)}", phase_name(each.phase)) for each in status.phase_changes]
    if status.phase_ends:
        rows.append(("ends at", moment(status.phase_ends).partition(".")[0]))
    if status.last_price:
        rows.append(("last price", status.last_price))
    if status.volume:
        prices = f"open {status.open}, high {status.high}, low {status.low}"
        rows.append(("today", f"{prices}, volume {status.volume}"))
    if status.auction_price:
        rows.append(("auction now", f"{status.auction_quantity} @ {status.auction_price}"))
        side = {pb.SIDE_BUY: " to buy", pb.SIDE_SELL: " to sell"}.get(status.surplus_side, "")
        rows.append(("left over", f"{status.surplus}{side}"))
    rows += [(name.replace("_", " "), str(value)) for name, value in assets_of(status.instrument).items()]
    for field, value in status.rules.ListFields():
        if field.name.endswith("_at"):
            rows.append((field.name.replace("_", " "), clock(value)))
        elif field.name == "auction_time":
            rows.append(("auction time", f"{value / SECOND_NS:g} s"))
        elif field.name != "phase":
            rows.append((field.name.replace("_", " "), str(value).lower()))
    return rows
