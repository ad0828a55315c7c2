"""``matchengine instrument set`` and ``matchengine instrument status``."""

from typing import Annotated, Any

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
from matchengine.cli.options import DEFAULT_ADDRESSES, Addresses, Json, Tls
from matchengine.cli.rule_options import ConvertedRules, TextRules, given_rules
from matchengine.cli.show import clock, console, moment, phase_name, to_json
from matchengine.util.times import SECOND_NS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import DAILY_TIMES, assets_of
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader


def set_(
    symbol: str,
    /,
    *,
    converted: ConvertedRules = None,
    texts: TextRules = None,
    base: BaseAsset = None,
    quote: QuoteAsset = None,
    fee_mode: FeeMode = None,
    max_fee: MaxFee = None,
    fee_account: FeeAccount = None,
    cancel_orders: Annotated[bool, Parameter(negative="")] = False,
    addresses: Addresses = DEFAULT_ADDRESSES,
    tls: Tls = "",
) -> int:
    """Set an instrument's trading phase, limits, fees, assets, daily schedule or closing time.

    Example: `matchengine instrument set ACME --phase opening-auction`

    Rules that you do not specify stay unchanged. To remove a rule, set a limit to `""` or a time to `never`. Times are
    in UTC. See docs/reference/risk.md and docs/reference/auctions.md.

    The assets, `--fee-mode` and `--max-fee` are applied before the other options, and require an empty book. See
    docs/reference/money.md.

    Parameters
    ----------
    symbol
        The instrument.
    cancel_orders
        After applying the other options, cancel the open orders of all accounts in the instrument.

    """
    assets = given_assets(locals())
    rules = given_rules(texts, converted)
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
            await client.set_rules(symbol, cancel_orders=cancel_orders, **rules)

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
        if field.name == "closes_at":
            rows.append(("closes at", f"{moment(value).partition('.')[0]} UTC"))
        elif field.name in DAILY_TIMES:
            rows.append((field.name.replace("_", " "), clock(value)))
        elif field.name == "auction_time":
            rows.append(("auction time", f"{value / SECOND_NS:g} s"))
        elif field.name != "phase":
            rows.append((field.name.replace("_", " "), str(value).lower()))
    return rows
