"""Reads a venue file, and finds its mistakes without a cluster."""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, Final, get_args, get_type_hints

from msgspec.structs import replace

from matchengine.cluster.local import ClusterEngine
from matchengine.errors import InputError
from matchengine.exchange.calendars import MAX_CALENDARS, MAX_NAME_BYTES, is_name
from matchengine.exchange.funding import MAX_SOURCES
from matchengine.exchange.futures.contracts import MAX_FEE, MAX_LEVERAGE, MAX_MAINTENANCE_RATE
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.exchange.types import MAX_INT64, WHOLE_RATE
from matchengine.gateways.fix.settings import DEFAULT_COMP_ID, SessionSettings
from matchengine.gateways.fix.settings_file import SESSION_KEYS, check_client, parse_session
from matchengine.gateways.web.market.markets import PERPETUAL
from matchengine.gateways.web.server.keys import check_key
from matchengine.gateways.web.server.limits import MAX_CONNECTIONS
from matchengine.gateways.web.server.signatures import ApiKey, parse_public_key
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.readers.recordings.workload import RecordingFormat
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.config import check_address, is_loopback
from matchengine.up.traders.market import USUAL_SIZE
from matchengine.up.venue_file import keys
from matchengine.up.venue_file.inheritance import BUILT_IN, read_whole
from matchengine.up.venue_file.model import (
    FIRST_FLOW_ACCOUNT,
    MARGIN_TYPES,
    MAX_CLOCK_SPEED,
    AccountEntry,
    BracketEntry,
    CandleFlow,
    FillRule,
    FuturesSettings,
    InstrumentEntry,
    RecordedFlow,
    Roster,
    SimulatedFlow,
    UpSettings,
    VenueFile,
)
from matchengine.up.venue_file.rehearsal import Rehearsal, amount_decimals, spelt_rate, terms_of
from matchengine.up.venue_file.roster import read_roster
from matchengine.up.venue_file.strictness import read_strict
from matchengine.up.venue_file.tables import TomlTable
from matchengine.util.extras import MissingExtraError, needs_extra
from matchengine.util.times import SECOND_NS
from matchengine.util.user_files import expand_home, read_text
from matchengine.venue.client.arguments import (
    ASSET_OPTIONS,
    DAILY_TIMES,
    RULE_RANGES,
    PhaseName,
    RuleArguments,
    closing_time_ns,
    duration_ns,
    phase_of,
    ranked_accounts,
    time_of_day_ns,
)
from matchengine.venue.server.instrument_rules import parse_step
from matchengine.venue.trading_days import TradingDays

#: The commented examples by their names.
EXAMPLES: Final = {name: BUILT_IN[name] for name in ("crypto", "stocks", "class", "futures")}
#: Of a whole file, and so of a ``count``.
MAX_ACCOUNTS: Final = 1000
ONE_NATIVE_NODE: Final = "a test venue is one node on the backend matchengine"
#: This leaves some sources for other deposits.
_MAX_FUNDS: Final = 4000
_MAX_PAST_DAYS: Final = 30
_MAX_DEPTH: Final = 10**12
_USUAL_PORTS: Final = {"port": 50051, "web": 8080, "fix": 9878}
#: An address without a port.  A number alone is not a host.
_HOST: Final = re.compile(r"\[.+\]|(?!\d+$)[^:]+")

_RULES: Final = get_type_hints(RuleArguments)
_COUNTS: Final = {"group": LAST_ACCOUNT, "max_orders": MAX_INT64, "max_rate": MAX_INT64}
_FEES: Final = ("maker_fee", "taker_fee")
#: A contract's fees are among its terms.
_CONTRACT_RULES: Final = [key for key in keys.CONTRACT.keys if key in _RULES and key not in _FEES]
#: How much the nodes keep: each key with the range and the unit of the node's option.
_KEPT: Final = {
    "journal_size": (0, 10**9, " of MiB"),
    "journal_days": (0, 36_500, ""),
    "feed_memory": (1, 65_536, " of MiB"),
}
_MILLIONTHS: Final = " of millionths (1000 is 0.1 %)"
_UNITS: Final = {**dict.fromkeys(_FEES, _MILLIONTHS), "auction_time": " of seconds"}
_CONTRACT_FILES: Final = ("marks", "funding")


def read_venue(path: str | Path, text: str | None = None, changes: Sequence[str] = ()) -> VenueFile:
    """What a file declares; InputError names the line, the key, the value and the rule of its first mistake.

    If its ``text`` is given, the file need not exist.  Each of the ``changes`` is a text that extends the file.
    """
    path = Path(expand_home(path))
    return _Reader(path).venue(read_whole(path, text, changes))


class _Reader:
    """Reads the sections of a file, each after those to which it can refer."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._exchange = Rehearsal()
        self._assets: dict[str, int] = {}
        self._min_decimals: dict[str, int] = {}
        self._calendars: dict[str, dict[str, Any]] = {}
        self._instruments: dict[str, InstrumentEntry] = {}
        self._contract_asset = ""
        self._accounts: dict[str, AccountEntry] = {}
        #: Who has the number of an account.
        self._holders: dict[int, str] = {}
        self._keys: list[ApiKey] = []
        self._rosters: list[Roster] = []
        self._sessions: dict[str, SessionSettings] = {}

    def venue(self, top: TomlTable) -> VenueFile:
        sections: dict[str, Callable[[TomlTable], None]] = {
            "assets": partial(self._asset, top.tables("instruments")),
            "calendars": self._calendar,
            "instruments": self._instrument,
            "contracts": self._contract,
            "accounts": self._account,
            "operators": self._operator,
        }
        if "extends" in top:
            raise top.mistake("extends", "a change cannot extend another file; remove this line")
        top.allow(*keys.TOP.keys)
        if not top.values:
            raise InputError(f"{self._path}: declares nothing; `matchengine init` writes an example")
        for section, read in sections.items():
            for table in top.tables(section):
                read(table)
        up = _up_settings(top.table("venue"), self._path, self._assets, read_strict(top))
        pasts_s = (each.flow.past_s for each in self._instruments.values() if isinstance(each.flow, CandleFlow))
        if up.journal_days is None and max(pasts_s, default=0) >= _MAX_PAST_DAYS * 86_400:
            up = replace(up, journal_days=0)  # by default the nodes would drop a part of that past at once
        entries = tuple(self._instruments.values()), tuple(self._accounts.values())
        return VenueFile(
            self._path,
            up,
            self._assets,
            self._calendars,
            *entries,
            tuple(self._keys),
            self._sessions,
            tuple(self._rosters),
            frozenset(key for key in _USUAL_PORTS if not _names_port(top.table("venue"), key)),
            self._min_decimals,
        )

    def _asset(self, instruments: list[TomlTable], table: TomlTable) -> None:
        table.allow(*keys.ASSET.keys)
        decimals = table.whole("decimals", 0, MAX_DECIMALS)
        if table.flag("widen", False):
            self._min_decimals[table.name] = decimals
            needed = [amount_decimals(*_steps(each)) for each in instruments if each.text("quote", "") == table.name]
            decimals = min(max([decimals, *needed]), MAX_DECIMALS)
        self._assets[table.name] = decimals
        with table.checking():
            self._exchange.add_asset(table.name, decimals)

    def _calendar(self, table: TomlTable) -> None:
        table.allow(*TradingDays.FIELDS)
        if len(self._calendars) == MAX_CALENDARS:
            raise table.mistake("", f"an exchange has at most {MAX_CALENDARS} calendars")
        if not is_name(table.name):
            raise table.mistake("", f"a name has 1 to {MAX_NAME_BYTES} printable ASCII characters without spaces")
        with table.checking():
            self._calendars[table.name] = TradingDays(table.values).fields()

    # --- instruments -------------------------------------------------------------------------

    def _instrument(self, table: TomlTable) -> None:
        table.allow(*keys.INSTRUMENT.keys)
        # In TOML, the header of a flow alone makes its instrument, in which orders would need no funds.
        if self._assets and [*table] == ["flow"]:
            remedy = "correct the symbol, or add base and quote, or add a tick if orders should need no funds"
            raise table.mistake("", f"has nothing but a flow; {remedy}")
        for key in _CONTRACT_FILES:
            if key in table.table("flow"):
                raise table.table("flow").mistake(key, "is only for the flow of a contract")
        symbol = table.name
        with table.checking():
            self._exchange.add_instrument(symbol, *_steps(table))
        tick, lot = self._exchange.steps(symbol)
        # The page and the ranking show positions.
        rules = {"positions": True} | {key: _rule(table, key) for key in table if key in _RULES}
        assets = self._assets_of(table, rules)
        rules = self._rehearsed(table, symbol, rules)
        calendar = table.text("calendar") if "calendar" in table else None
        if calendar:
            table.require_declared("calendar", calendar, self._calendars, "calendars")
        flow = self._flow(table.table("flow"), symbol, tick) if "flow" in table else None
        has_own_lot = table.is_written("lot") or table.is_written("exchange_info")
        has_inherited_lot = "lot" in table and not has_own_lot
        self._instruments[symbol] = InstrumentEntry(symbol, tick, lot, assets, rules, calendar, flow, has_inherited_lot)

    def _contract(self, table: TomlTable) -> None:
        table.allow(*keys.CONTRACT.keys)
        symbol = table.name + PERPETUAL
        if symbol in self._instruments:
            raise table.mistake("", f"its symbol {symbol} is also in [instruments]; rename one of the two")
        if "depth" in table.table("flow"):
            raise table.table("flow").mistake("depth", "is an iceberg, and contracts have none; raise size instead")
        table.choice("phase", ("continuous", "halted"), "continuous")
        terms = {"asset": self._asset_of_contract(table)} | _terms(table)
        if "funding" in table.table("flow"):
            if "funding_rate" in table:
                raise table.mistake("funding_rate", "the flow's funding sets the rate; remove one of the two")
            terms.setdefault("funding_hours", 8)  # the rates in the files are assigned to these times
        with table.checking():
            listed = self._exchange.list_contract(symbol, *_steps(table, has_defaults=False), terms)
        spelt = {key: value for key, value in terms_of(listed).items() if key in terms}
        tick = listed.instrument.tick_size
        rules = self._rehearsed(table, symbol, {key: _rule(table, key) for key in _CONTRACT_RULES if key in table})
        with table.checking():
            rate = spelt_rate(table.decimal("funding_rate")) if "funding_rate" in table else ""
        flow = self._flow(table.table("flow"), symbol, tick) if "flow" in table else None
        self._instruments[symbol] = InstrumentEntry(
            symbol, tick, listed.instrument.lot_size, {}, rules, None, flow, contract=spelt, funding_rate=rate
        )

    def _asset_of_contract(self, table: TomlTable) -> str:
        asset = table.text("asset", "USDT")
        table.require_declared("asset", asset, self._assets, "assets")
        if self._contract_asset not in ("", asset):
            raise table.mistake("asset", f"all contracts are settled in one asset, which is {self._contract_asset}")
        # Binance's clients take the rest of the name for the coin.
        if table.name == asset or not table.name.endswith(asset):
            raise table.mistake("", f"a contract's name is its coin and its asset, such as BTC{asset}")
        self._contract_asset = asset
        return asset

    def _rehearsed(self, table: TomlTable, symbol: str, rules: dict[str, Any]) -> dict[str, Any]:
        """The rules of an instrument as the exchange spells them."""
        tick, lot = self._exchange.steps(symbol)
        spelt = {}
        for key, value in rules.items():
            with table.checking(key, f"; the tick is {tick}, and the lot {lot}" if isinstance(value, str) else ""):
                spelt[key] = self._exchange.set_rule(symbol, key, value)
        _check_together(table, spelt)
        return spelt

    def _assets_of(self, table: TomlTable, rules: dict[str, Any]) -> dict[str, Any]:
        if not any(key in table for key in ASSET_OPTIONS):
            return {}
        base, quote = table.text("base"), table.text("quote")
        table.require_declared("base", base, self._assets, "assets")
        table.require_declared("quote", quote, self._assets, "assets")
        mode = table.choice("fee_mode", ("quote", "received"), "quote")
        max_fee = table.whole("max_fee", 0, WHOLE_RATE, max(0, *(rules.get(fee, 0) for fee in _FEES)), _MILLIONTHS)
        table.whole("fee_account", 0, LAST_ACCOUNT, 0)
        with table.checking():
            self._exchange.set_assets(table.name, base, quote, mode, max_fee)
        return {key: table.values[key] for key in ASSET_OPTIONS if key in table}

    def _flow(self, table: TomlTable, symbol: str, tick: str) -> SimulatedFlow | RecordedFlow | CandleFlow:
        if "candles" in table:
            if "speed" in table:
                raise table.mistake("speed", "candles follow the clock; set test = true and clock_speed in [venue]")
            table.allow(*keys.CANDLE_FLOW.keys)
            seed = table.whole("seed", 0, MAX_INT64, 1)
            files = {key: table.files(key) for key in _CONTRACT_FILES if key in table}
            return CandleFlow(
                table.files("candles"),
                _seconds(table, "past"),
                _seconds(table, "align"),
                seed,
                fills=table.choice("fills", get_args(FillRule), "touch") if "fills" in table else None,
                spread_ticks=table.whole("spread", 1, 2, 2, " of ticks") if "spread" in table else None,
                **files,
            )
        if "file" in table:
            table.allow(*keys.RECORDED_FLOW.keys)
            form = table.choice("format", get_args(RecordingFormat), "csv")
            return RecordedFlow(table.file("file"), form, table.real("speed", 0.001, 1_000_000, 1))
        table.allow(*keys.SIMULATED_FLOW.keys, "file", "candles")
        with table.checking("price", f"; the tick is {tick}"):
            price = self._exchange.price(symbol, table.decimal("price", "100"))
        if (past_s := _seconds(table, "past")) > _MAX_PAST_DAYS * 86_400:
            raise table.wrong("past", f"is more than {_MAX_PAST_DAYS}d")
        volatility, rate = table.real("volatility", 0, 10, 0.05), table.whole("rate", 1, 20_000, 20)
        depth = table.whole("depth", 0, _MAX_DEPTH, 0, " of lots")
        size = table.real("size", 1e-9, 1e12, USUAL_SIZE)
        seed = table.whole("seed", 0, MAX_INT64, 1)
        return SimulatedFlow(
            price, volatility, rate, seed, past_s, depth, size, table.flag("unpredictable", default=False)
        )

    # --- accounts ----------------------------------------------------------------------------

    def _account(self, table: TomlTable) -> None:
        table.allow(*keys.ACCOUNT.keys)
        count = table.whole("count", 1, MAX_ACCOUNTS, 1)
        # It has no default: one that followed from the order of the tables would move accounts to other people.
        first = table.whole("number", 0, FIRST_FLOW_ACCOUNT - count)
        funds, limits = dict(self._funds(table.table("funds"))), self._limits(table.table("limits"))
        futures = self._futures_amount(table) if "futures" in table else ""
        settings = self._futures_settings(table)
        fees = self._fees(table.table("fees"))
        if len(self._accounts) + count > MAX_ACCOUNTS:
            raise table.mistake("count", f"a file has at most {MAX_ACCOUNTS} accounts")
        if sum(len(each.funds) for each in self._accounts.values()) + count * len(funds) > _MAX_FUNDS:
            rule = f"a file has at most {_MAX_FUNDS} amounts, as each takes one of the exchange's {MAX_SOURCES} sources"
            raise table.mistake("funds", f"{rule}; use `matchengine deposit` for some")
        if "roster" in table:
            with table.checking("roster"):
                self._rosters.append(read_roster(table.file("roster"), range(first, first + count)))
        for place in range(count):
            name, number = f"{table.name}{place + 1:02}" if "count" in table else table.name, first + place
            with table.checking():
                Identity(AccessRole.TRADER, name)
            if name in self._accounts:
                raise table.mistake("", f"{name} is the name of account {self._accounts[name].number} already")
            if (holder := self._holders.setdefault(number, name)) != name:
                raise table.mistake("number", f"account {number} already belongs to {holder}; choose another number")
            self._accounts[name] = AccountEntry(name, number, funds, limits, futures, settings, fees)
            self._key(table, {"account": number, "trader": name}, is_usual=False)
            if table.is_wanted("fix", is_usual=False):
                self._session(table, name, number)

    def _funds(self, table: TomlTable) -> Iterator[tuple[str, str]]:
        for asset in table:
            table.require_declared(asset, asset, self._assets, "assets")
            with table.checking(asset):
                amount = self._exchange.amount(asset, table.decimal(asset))
            yield asset, amount

    def _futures_amount(self, table: TomlTable) -> str:
        if not self._contract_asset:
            raise table.mistake("futures", "a futures wallet needs a contract; add one, such as [contracts.BTCUSDT]")
        with table.checking("futures"):
            return self._exchange.amount(self._contract_asset, table.decimal("futures"))

    def _futures_settings(self, table: TomlTable) -> FuturesSettings:
        for key in FuturesSettings._fields:
            if key in table and not self._contract_asset:
                raise table.mistake(key, "is a setting of contracts; add one, such as [contracts.BTCUSDT]")
        return FuturesSettings(
            hedge_mode=table.flag("hedge_mode") if "hedge_mode" in table else None,
            leverage=self._leverage(table) if "leverage" in table else None,
            margin_type=table.choice("margin_type", MARGIN_TYPES) if "margin_type" in table else None,
        )

    def _leverage(self, table: TomlTable) -> int:
        leverage = table.whole("leverage", 1, MAX_LEVERAGE)
        for each in self._instruments.values():
            if each.contract and leverage > each.max_leverage:
                raise table.wrong("leverage", f"is above {each.max_leverage}, the maximum in {each.symbol}")
        return leverage

    def _limits(self, table: TomlTable) -> dict[str, dict[str, Any]]:
        for key in keys.LIMITS_IN_ONE.keys:
            if key in table:
                raise table.mistake(key, f"this holds for one instrument; write SYMBOL.{key}")
        table.allow(*keys.LIMITS.keys, *self._instruments)
        limits: dict[str, dict[str, Any]] = {}
        for key in table:
            if key in self._instruments:
                (in_one := table.table(key)).allow(*keys.LIMITS_IN_ONE.keys)
                instrument = self._instruments[key]
                with in_one.checking("", f"; the tick is {instrument.tick}, and the lot {instrument.lot}"):
                    limits[key] = {name: self._exchange.set_limit(key, name, in_one.decimal(name)) for name in in_one}
                is_untracked = not (instrument.contract or instrument.rules["positions"])
                if is_untracked and limits[key].get("max_position"):
                    raise in_one.wrong("max_position", f"needs positions, but {key} has positions = false")
            else:
                limits.setdefault("", {})[key] = (
                    table.whole(key, 0, _COUNTS[key]) if key in _COUNTS else table.flag(key)
                )
        return limits

    def _fees(self, table: TomlTable) -> dict[str, dict[str, int | None]]:
        for key in keys.FEES.keys:
            if key in table:
                raise table.mistake(key, f"this holds for one instrument; write SYMBOL.{key}")
        table.allow(*self._instruments)
        return {symbol: self._rates(table.table(symbol), self._instruments[symbol]) for symbol in table}

    def _rates(self, table: TomlTable, instrument: InstrumentEntry) -> dict[str, int | None]:
        table.allow(*keys.FEES.keys)
        has_fees = instrument.contract or instrument.assets or instrument.rules.get("positions")
        rates: dict[str, int | None] = {}
        for key in table:
            is_cleared = table.values[key] == ""
            rates[key] = None if is_cleared else table.whole(key, *RULE_RANGES[key], unit=_MILLIONTHS)
            if rates[key] and not has_fees:
                raise table.wrong(key, "is charged only in an instrument with base and quote, or with positions = true")
            with table.checking(key):
                self._exchange.check_own_rate(instrument.symbol, key, rates[key])
        return rates

    def _operator(self, table: TomlTable) -> None:
        table.allow(*keys.OPERATOR.keys)
        with table.checking():
            Identity(AccessRole.TRADER, table.name)
        # Keys are handed out by name.
        if account := self._accounts.get(table.name):
            raise table.mistake("", f"{table.name} is the name of account {account.number} already; choose another")
        self._key(table, {"operator": table.name}, is_usual=True)

    def _key(self, owner: TomlTable, whose: dict[str, Any], *, is_usual: bool) -> None:
        if not owner.is_wanted("key", is_usual=is_usual):
            return
        table = owner.options("key")
        table.allow(*keys.API_KEY.keys)
        if "secret" in table and "public_key" in table:
            raise table.mistake("secret", "a key has a secret or a public_key; keep one of the two")
        public_key = ""
        if "public_key" in table:
            with table.checking():
                public_key = _public_key(table)
        key = ApiKey("", public_key=public_key, **whose)
        if "api_key" in table or "secret" in table:
            key = ApiKey(
                table.text("api_key"), "" if public_key else table.text("secret"), public_key=public_key, **whose
            )
            with table.checking("api_key"):
                check_key(key)
            if other := next((each for each in self._keys if each.key == key.key), None):
                raise table.mistake(
                    "api_key", f"this is the key of {other.owner} already; `key = true` creates a separate key for each"
                )
        self._keys.append(key)

    def _session(self, account: TomlTable, name: str, number: int) -> None:
        table = account.options("fix")
        table.allow("sender_comp_id", *(key for key in SESSION_KEYS if key != "account"))
        client = table.text("sender_comp_id", name)
        if client in self._sessions:
            rule = f"already belongs to account {self._sessions[client].account}; the default is the account's name"
            raise table.mistake("sender_comp_id", f"{client} {rule}")
        settings = {key: value for key, value in table.values.items() if key in SESSION_KEYS}
        with table.checking():
            check_client("sender_comp_id: ", client, DEFAULT_COMP_ID)
            self._sessions[client] = parse_session("", settings | {"account": number})


def _steps(table: TomlTable, *, has_defaults: bool = True) -> tuple[str, str]:
    """The tick and the lot of an instrument."""
    tick = table.decimal("tick", "0.01" if has_defaults else None)
    lot = table.decimal("lot", "1" if has_defaults else None)
    with table.checking():
        parse_step("tick", tick)
        parse_step("lot", lot)
    return tick, lot


def _terms(table: TomlTable) -> dict[str, Any]:
    """Those arguments of the client's ``list_contract`` that a contract's table has, except its asset."""
    terms: dict[str, Any] = {key: table.whole(key, 0, MAX_FEE, unit=_MILLIONTHS) for key in _FEES if key in table}
    if "fee_account" in table:
        terms["fee_account"] = table.whole("fee_account", 0, LAST_ACCOUNT)
    if "min_notional" in table:
        terms["min_notional"] = table.decimal("min_notional")
    if "funding_hours" in table:
        terms["funding_hours"] = table.whole("funding_hours", 1, 24)
    if "brackets" in table:
        terms["brackets"] = [*map(_bracket, table.rows("brackets"))]
    return terms


def _bracket(table: TomlTable) -> BracketEntry:
    table.allow(*BracketEntry._fields)
    return BracketEntry(
        cap=table.decimal("cap"),
        max_leverage=table.whole("max_leverage", 1, MAX_LEVERAGE),
        maintenance_rate=table.whole("maintenance_rate", 0, MAX_MAINTENANCE_RATE, unit=_MILLIONTHS),
    )


def _seconds(table: TomlTable, key: str) -> int:
    with table.checking():
        return duration_ns(key, table.text(key, "0s")) // SECOND_NS


def _public_key(table: TomlTable) -> str:
    path = table.file("public_key")
    try:
        with needs_extra("web"):
            return parse_public_key(read_text(path))
    except (ValueError, MissingExtraError) as error:
        raise table.mistake("public_key", str(error)) from None


def _rule(table: TomlTable, key: str) -> Any:
    """The argument of ``set_rules`` for a key that is written like the option of ``instrument set``."""
    if key == "phase":
        return phase_of(table.choice(key, get_args(PhaseName)))
    if key in RULE_RANGES:
        return table.whole(key, *RULE_RANGES[key], unit=_UNITS.get(key, "")) * (
            SECOND_NS if key == "auction_time" else 1
        )
    if key == "closes_at":
        # TOML has dates of its own, which need no quotes.
        return _time(table, key, closing_time_ns, str(table.values[key]))
    if key in DAILY_TIMES:
        return _time(table, key, time_of_day_ns, table.text(key))
    return table.flag(key) if _RULES[key] is bool else table.decimal(key)


def _time(table: TomlTable, key: str, parse: Callable[[str], int], text: str) -> int:
    try:
        return parse(text)
    except ValueError as error:
        raise table.mistake(key, str(error)) from None


def _check_together(table: TomlTable, rules: dict[str, Any]) -> None:
    """Raise for rules that are valid one by one, but under which nothing trades, or of which one has no effect."""
    for low, high in ("low_price", "high_price"), ("min_quantity", "max_quantity"), ("min_amount", "max_amount"):
        if rules.get(low) and rules.get(high) and Decimal(rules[low]) > Decimal(rules[high]):
            raise table.wrong(low, f"is above the {high} of {rules[high]}")
    if rules.get("price_steps") and rules.get("price_digits"):
        raise table.wrong("price_digits", "takes the place of price_steps; keep one of the two")
    for key, value in rules.items():
        if key in DAILY_TIMES and value and table.values.get("calendar"):
            raise table.wrong(key, "is a daily time, which cannot be combined with a calendar; keep one of the two")
        if key in _FEES and value and "base" not in table and not rules.get("positions"):
            raise table.wrong(key, "is charged only with base and quote, or with positions = true")


def _test_settings(table: TomlTable, nodes: int, engine: ClusterEngine) -> tuple[int | None, float | None]:
    """The start and the speed of the clock; raises for settings that do not go with ``test``, or without it."""
    is_test = table.flag("test", False)
    for key, fits in ("nodes", nodes == 1), ("engine", engine is ClusterEngine.MATCHENGINE):
        if is_test and not fits:
            raise table.wrong(key, f"cannot be combined with test = true: {ONE_NATIVE_NODE}; remove one of the two")
    for key in ("clock_start", "clock_speed"):
        if key in table and not is_test:
            raise table.mistake(key, "only a test venue has a clock of its own; add test = true")
    start = table.time_ns("clock_start") if "clock_start" in table else None
    speed = table.real("clock_speed", 0, MAX_CLOCK_SPEED, 1) if "clock_speed" in table else None
    return start, speed


def _names_port(table: TomlTable, key: str) -> bool:
    return key in table and not _HOST.fullmatch(str(table.values[key]))


def _gateway_address(table: TomlTable, key: str) -> str:
    address = table.text(key, "127.0.0.1")
    if not _names_port(table, key):
        address += f":{_USUAL_PORTS[key]}"
    with table.checking():
        check_address(key, re.sub(":0$", ":1", address))  # `up` chooses a port for 0
    return address


def _up_settings(table: TomlTable, path: Path, assets: Collection[str], strict: StrictRules | None) -> UpSettings:
    table.allow(*keys.VENUE.keys)
    is_test = table.flag("test", False)
    if (nodes := table.whole("nodes", 1, 3, 1 if is_test else 3)) == 2:
        raise table.wrong("nodes", "nodes survive no failure; use 1 or 3")
    ranking, asset = table.text("ranking", ""), table.text("ranking_asset", "")
    if ranking:
        with table.checking():
            ranked_accounts("ranking", ranking)
    elif asset:
        raise table.wrong("ranking_asset", 'needs a ranking; add one, such as ranking = "1-30"')
    if asset:
        table.require_declared("ranking_asset", asset, assets, "assets")
    web = _gateway_address(table, "web")
    fix = _gateway_address(table, "fix")
    port = table.whole("port", 0, 65_536 - nodes, _USUAL_PORTS["port"])
    directory, https = table.file("directory", f"{path.stem}-data"), None
    if table.values.get("https") is True:
        https = UpSettings.own_certificate(directory)
    elif table.values.get("https", False) is not False:
        https = table.file("https")
    insecure = table.flag("insecure", False)
    # `insecure` would open the web gateway too, but browsers let the page log in only over HTTPS.
    for key, address, is_safe, remedy in ("web", web, https or insecure, "https"), ("fix", fix, insecure, "insecure"):
        if not (is_safe or is_loopback(address)):
            raise table.wrong(key, f"can be reached from other machines, without encryption; add {remedy} = true")
    engine = ClusterEngine(table.choice("engine", [each.value for each in ClusterEngine], "matchengine"))
    start, speed = _test_settings(table, nodes, engine)
    kept = {key: table.whole(key, low, high, unit=unit) for key, (low, high, unit) in _KEPT.items() if key in table}
    up = UpSettings(nodes, directory, port, web, fix, ranking, asset, https, insecure, engine, is_test, start, speed)
    connections = table.whole("max_client_connections", 1, MAX_CONNECTIONS, up.max_client_connections)
    mixed_dates = table.flag("mixed_dates", False)
    return replace(up, strict=strict, max_client_connections=connections, mixed_dates=mixed_dates, **kept)
