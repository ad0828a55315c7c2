"""What operators have asked of the exchange, in words: every command of the journal that is not an order.

Rules of this file.  The journal has a command as it was sent, and its reports, so all are worded as requests.  The
reports tell which of them have had no effect.  Below the level RECORDED_REFUSALS, a refused listing, asset, freeze or
redemption has no report.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from matchengine.exchange import codec, layout, money_codec
from matchengine.exchange.bounds import LIMIT_UNITS, OWN_RATES, RULE_UNITS
from matchengine.exchange.calendars import CalendarAction
from matchengine.exchange.decimals import FORMATTERS, format_mark, format_redemption_price, format_units
from matchengine.exchange.full_reports import FullReport, unpack_full_reports
from matchengine.exchange.futures.contracts import FUNDING_DECIMALS, unpack_listing
from matchengine.exchange.grants import unpack_grants
from matchengine.exchange.instruments import Instrument, parse_definition
from matchengine.exchange.movements import movements
from matchengine.exchange.spot_listing import SpotListing, unpack_spot_listing
from matchengine.exchange.types import (
    NO_OWN_RATE,
    OPERATOR_FUTURES_COMMANDS,
    CommandType,
    ExecType,
    FuturesCommand,
    Limit,
    Listing,
    MovementKind,
    Phase,
    Reason,
    Rule,
    Unit,
)
from matchengine.venue.client.arguments import closing_time_text
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import Assets

#: A key is not replicated.  The session that grants its account has this in its name, before the start of the key.
FOR_KEY: Final = " key "
#: The session of a venue's own orders.  The marks that it sets at every turn would bury all actions.
FLOW_SESSION: Final = "flow"

_TRADERS_KINDS: Final = (
    layout.KIND_ORDERS,
    layout.KIND_TEXT_ORDERS,
    layout.KIND_SESSIONS,
    layout.KIND_SESSION_ORDERS,
    layout.KIND_TRADERS,
)
#: The reasons for which a batch of rules is refused as a whole.
_OF_ALL_RULES: Final = (Reason.MALFORMED_BATCH, Reason.ASSET_RETIRED)
_CALENDAR_HEADER_BYTES: Final = 2
#: A search reads this many entries at a time, until it has found this many actions or has read this many bytes.
_STEP_ENTRIES: Final = 256
_ENOUGH_ACTIONS: Final = 100
_ENOUGH_BYTES: Final = 8 << 20
#: What a step counts for at least: even one without batches costs the node a call.
_STEP_BYTES: Final = 128 << 10


class Action(msgspec.Struct, frozen=True):
    """A request in the log entry ``index``; ``who`` is the name of its session, and ``time`` is in nanoseconds."""

    index: int
    time: int
    who: str
    what: str


def actions_in(entries: LogEntries) -> Iterator[Action]:
    """The actions in entries that were read with their commands and reports."""
    batches = iter(entries.batches)
    for batch in batches:
        parts = [batch]
        while parts[-1].more:
            parts.append(next(batches))
        if batch.client == FLOW_SESSION and _sets_only_marks(batch.command):
            continue
        reports = b"".join(part.reports for part in parts)
        who, _, key = batch.client.partition(FOR_KEY)
        prefix = f"make key {key}, and " if key else ""
        for what in CommandWords(entries.instruments, entries.assets, reports).of(batch.command):
            yield Action(batch.index, batch.exchange_time, who, prefix + what)


def _sets_only_marks(command: bytes) -> bool:
    with suppress(ValueError):
        if codec.batch_header(command).kind == layout.KIND_RULES:
            return set(codec.command_types(command[codec.BATCH_HEADER_BYTES :])) == {FuturesCommand.SET_MARK}
    return False


class FoundActions(NamedTuple):
    """The actions after the index ``after``; ``since`` is the time of the oldest batch there, or 0.

    With ``more``, the search has ended before it came to its beginning.
    """

    actions: list[Action]
    after: int
    since: int
    more: bool


async def latest_actions(reader: ExchangeReader, after: int, until: int) -> FoundActions:
    """Search back from the index ``until`` to ``after``, for a bounded amount of work, and as far as is kept."""
    found: list[Action] = []
    reached = until
    since = 0
    read_bytes = 0
    while reached > after and len(found) < _ENOUGH_ACTIONS and read_bytes < _ENOUGH_BYTES:
        start = max(after, reached - _STEP_ENTRIES)
        async with aclosing(reader.drop_copy(after=start, until=reached, commands=True, gaps=True)) as stream:
            read = [entries async for entries in stream]
        batches = [batch for entries in read for batch in entries.batches]
        found[:0] = (action for entries in read for action in actions_in(entries))
        reached = start
        if batches:
            since = batches[0].exchange_time
        read_bytes += max(_STEP_BYTES, sum(batch.ByteSize() for batch in batches))
        if any(entries.complete_since for entries in read):
            return FoundActions(found, reached, since, more=False)
    return FoundActions(found, reached, since, more=reached > after)


class _Setting(NamedTuple):
    """The words for one rule or limit.  Neighbours with the same ``prefix`` share it."""

    prefix: str
    detail: str
    has_effect: bool = True


class CommandWords:
    """Words for a command.  What ``instruments`` and ``assets`` lack is told in numbers and smallest units.

    With the command's ``reports``, a request is marked if they show that it has had no effect.
    """

    def __init__(self, instruments: Mapping[int, Instrument], assets: Assets, reports: bytes | None = None) -> None:
        self._instruments = instruments
        self._assets = assets
        self._reports = reports

    def of(self, command: bytes) -> list[str]:
        """A text for each request; none for orders, for what leaders send by themselves, and for malformed bytes."""
        with suppress(ValueError):
            header = codec.batch_header(command)
            is_known_layout = header.version == layout.VERSION and not header.reserved
            if is_known_layout and header.kind not in _TRADERS_KINDS:
                return [*self._texts(header.kind, header.count, command)]
        return []

    def _texts(self, kind: int, count: int, command: bytes) -> Iterator[str]:
        body = command[codec.BATCH_HEADER_BYTES :]
        match kind:
            case layout.KIND_RULES if len(body) == count * codec.COMMAND_BYTES:
                yield from self._settings([*codec.unpack_commands(body)])
            case layout.KIND_FUNDING | layout.KIND_FUNDING_GROUP:
                yield from self._fundings(money_codec.unpack_funding(body))
            case layout.KIND_BUST:
                yield from self._bust(*money_codec.unpack_bust(body))
            case _:
                # Any other rejection is of something that was due before the command, and names its instrument.
                is_refused = any(not each.instrument for each in self._rejections())
                for text in self._single_request(kind, count, command):
                    yield self._marked(text, has_effect=not is_refused)

    def _single_request(self, kind: int, count: int, command: bytes) -> Iterator[str]:
        """The text of a command that is executed or refused as a whole, if it has one."""
        body = command[codec.BATCH_HEADER_BYTES :]
        match kind:
            case layout.KIND_INSTRUMENT:
                yield _listing(command, "instrument")
            case layout.KIND_CONTRACT if listing := unpack_listing(body):
                definition, _ = listing
                yield _listing(command[: codec.BATCH_HEADER_BYTES] + definition, "contract")
            case layout.KIND_SPOT_LISTING if spot := unpack_spot_listing(body):
                yield self._spot_listing(command[: codec.BATCH_HEADER_BYTES], spot)
            case layout.KIND_GRANTS if grants := unpack_grants(command, count):
                yield _grant(*grants)
            case _ if kind in layout.MONEY_KINDS:
                yield from self._money_texts(kind, body)
            case layout.KIND_CALENDAR if len(body) >= _CALENDAR_HEADER_BYTES:
                yield from _calendar(body, count)
            case layout.KIND_TIME:
                yield "set the exchange's time back to the clocks"

    def _spot_listing(self, header: bytes, listing: SpotListing) -> str:
        text = _listing(header + listing.definition, "instrument")
        if listing.naming:
            text += f", to {self._trading(listing.naming)}"
        if listing.rules:
            instrument = parse_definition(listing.definition, 0)
            details = (_rule_words(instrument, Rule(each.rule), each.value) for each in listing.rules)
            text += f", with the rules {', '.join(details)}"
        return text

    def _full_reports(self) -> Iterator[FullReport]:
        return unpack_full_reports(self._reports or b"")

    def _rejections(self) -> list[FullReport]:
        """Those of requests, and not of the stop orders that a request has triggered."""
        return [each for each in self._full_reports() if each.exec_type == ExecType.REJECTED and not each.order_id]

    def _marked(self, text: str, *, has_effect: bool) -> str:
        return text if has_effect or self._reports is None else f"{text} (no effect)"

    def _symbol(self, number: int) -> str:
        return self._instruments[number].symbol if number in self._instruments else f"instrument {number}"

    def _asset(self, number: int) -> str:
        return self._assets[number].symbol if number in self._assets else f"asset {number}"

    # --- rules and limits ------------------------------------------------------------------

    def _settings(self, records: Sequence[codec.CommandRecord]) -> Iterator[str]:
        """One text for the neighbours that concern one instrument or account."""
        rejections = self._rejections()
        refused = {each.command for each in rejections}
        if any(each.reason in _OF_ALL_RULES for each in rejections):
            refused = set(range(len(records)))
        settings = [self._setting(each)._replace(has_effect=place not in refused) for place, each in enumerate(records)]
        for (prefix, has_effect), group in groupby(settings, attrgetter("prefix", "has_effect")):
            details = ", ".join(setting.detail for setting in group)
            yield self._marked(prefix + details, has_effect=has_effect)

    def _setting(self, record: codec.CommandRecord) -> _Setting:
        if record.type in OPERATOR_FUTURES_COMMANDS:
            return self._futures_setting(record)
        if record.type == CommandType.SET_LIMIT:
            return self._limit_setting(record)
        if record.type == CommandType.SET_RULE:
            return self._rule_setting(record)
        return _Setting("cancel all orders in ", self._symbol(record.instrument))

    def _limit_setting(self, record: codec.CommandRecord) -> _Setting:
        limit = Limit(record.setting)
        account = f"account {record.account}"
        if limit == Limit.BLOCKED:
            return _Setting("block " if record.value else "unblock ", account)
        where = f" in {self._symbol(record.instrument)}" if record.instrument else ""
        if limit in OWN_RATES:
            rate = "cleared" if record.value == NO_OWN_RATE else record.value
            return _Setting(f"set fees of {account}{where}: ", f"{_words(limit)} {rate}")
        value = _value(self._instruments.get(record.instrument), LIMIT_UNITS.get(limit), record.value)
        return _Setting(f"set limits of {account}{where}: ", f"{_words(limit)} {value}")

    def _rule_setting(self, record: codec.CommandRecord) -> _Setting:
        rule = Rule(record.setting)
        symbol = self._symbol(record.instrument)
        if rule == Rule.PHASE:
            phase = Phase(record.value)
            return _Setting("halt " if phase == Phase.HALTED else f"begin the phase {_words(phase)} in ", symbol)
        detail = _rule_words(self._instruments.get(record.instrument), rule, record.value)
        return _Setting(f"set rules of {symbol}: ", detail)

    def _futures_setting(self, record: codec.CommandRecord) -> _Setting:
        if record.type == FuturesCommand.SET_EXEMPT:
            prefix = "exempt from margin: " if record.is_exempt else "end the exemption from margin: "
            return _Setting(prefix, f"account {record.account}")
        prefix = f"set rates of {self._symbol(record.instrument)}: "
        if record.type == FuturesCommand.SET_FUNDING_RATE:
            return _Setting(prefix, f"funding rate {format_units(record.funding_rate, FUNDING_DECIMALS)}")
        if not record.mark:
            return _Setting(prefix, "release the mark")
        instrument = self._instruments.get(record.instrument)
        mark = format_mark(instrument, record.mark) if instrument else record.mark
        return _Setting(prefix, f"mark {mark}")

    # --- money -----------------------------------------------------------------------------

    def _money_texts(self, kind: int, body: bytes) -> Iterator[str]:
        match kind:
            case layout.KIND_ASSET:
                symbol, decimals = money_codec.unpack_asset(body)
                yield f"add asset {symbol} with {decimals} decimals"
            case layout.KIND_INSTRUMENT_ASSETS:
                naming = money_codec.unpack_naming(body)
                yield f"let {self._symbol(naming.instrument)} {self._trading(naming)}"
            case layout.KIND_FREEZE:
                account, is_frozen = money_codec.unpack_freeze(body)
                yield f"{'freeze' if is_frozen else 'unfreeze'} account {account}"
            case layout.KIND_REDEMPTION:
                terms, _ = money_codec.unpack_redemption(body)
                yield self._redemption(terms)

    def _redemption(self, terms: money_codec.RedemptionTerms) -> str:
        decimals = self._assets[terms.currency].decimals if terms.currency in self._assets else 0
        price = f"{format_redemption_price(terms.price, decimals)} {self._asset(terms.currency)}"
        return f"redeem {self._asset(terms.asset)} at {price}, paid by account {terms.payer}"

    def _trading(self, naming: money_codec.AssetNaming) -> str:
        base = self._asset(naming.base)
        quote = self._asset(naming.quote)
        return f"trade {base} for {quote}, with fees to account {naming.fee_account}"

    def _fundings(self, requests: Sequence[money_codec.FundingRequest]) -> Iterator[str]:
        moved = {(report.command, row.kind) for report in self._full_reports() for row in movements(report)}
        for place, each in enumerate(requests):
            if each.asset == money_codec.NO_ASSET and each.kind not in money_codec.ENDINGS:
                yield self._marked(f"invalid instruction {each.source} {each.number}", has_effect=False)
                continue
            decimals = self._assets[each.asset].decimals if each.asset in self._assets else 0
            funds = f"{format_units(each.amount, decimals)} {self._asset(each.asset)}"
            account = f"account {each.account}"
            name = f"{each.source} {each.number}"
            text = {
                MovementKind.DEPOSIT: f"deposit {funds} in {account}",
                MovementKind.TRANSFER: f"transfer {funds} from {account} to account {each.other_account}",
                MovementKind.WITHDRAWAL_RESERVED: f"withdraw {funds} from {account}",
                MovementKind.WITHDRAWAL_POSTED: f"post the withdrawal {name}",
                MovementKind.WITHDRAWAL_VOIDED: f"void the withdrawal {name}",
            }[MovementKind(each.kind)]
            yield self._marked(text, has_effect=(place, each.kind) in moved)

    def _bust(self, fills: Sequence[FullReport], cover: int | None) -> Iterator[str]:
        if not fills:
            return
        fill = fills[0]  # both sides of a trade have the same terms
        instrument = self._instruments.get(fill.instrument)
        quantity = _value(instrument, Unit.LOTS, fill.last_qty)
        price = _value(instrument, Unit.TICKS, fill.last_px)
        text = f"bust trade {fill.trade_id} of {quantity} {self._symbol(fill.instrument)} at {price}"
        if cover is not None:
            text += f", covered by account {cover}"
        has_effect = any(each.exec_type == ExecType.TRADE_CANCEL for each in self._full_reports())
        yield self._marked(text, has_effect=has_effect)


def _grant(trader: str, ranges: Iterable[tuple[int, int]], is_grant: bool) -> str:
    numbers = " ".join(str(first) if first == last else f"{first}-{last}" for first, last in ranges)
    noun = "account" if numbers.isdigit() else "accounts"
    if is_grant:
        return f"grant {noun} {numbers} to trader {trader}"
    return f"revoke {noun} {numbers} from trader {trader}"


def _words(member: Rule | Limit | Phase) -> str:
    return member.name.lower().replace("_", " ")


def _listing(command: bytes, noun: str) -> str:
    found = codec.unpack_definition(command)
    name = f"{noun} {found.symbol.decode(errors='replace')}"
    tick = format_units(found.tick_size, found.price_decimals)
    lot = format_units(found.lot_size, found.quantity_decimals)
    return {
        Listing.ADD: f"list {name} with tick {tick} and lot {lot}",
        Listing.CHANGE: f"change {name} to tick {tick} and lot {lot}",
        Listing.DELIST: f"delist {name}",
    }[Listing(found.listing)]


def _calendar(body: bytes, instruments: int) -> Iterator[str]:
    action_code, name_length = body[:_CALENDAR_HEADER_BYTES]
    action = CalendarAction(action_code)
    name = body[_CALENDAR_HEADER_BYTES:][:name_length].decode("latin-1")
    if action == CalendarAction.ASSIGN:
        followed = f"calendar {name}" if name else "no calendar"
        noun = "instrument" if instruments == 1 else "instruments"
        yield f"let {instruments} {noun} follow {followed}"
    elif action != CalendarAction.EXTEND:
        yield f"{action.name.lower()} calendar {name}"


def _value(instrument: Instrument | None, unit: Unit | None, value: int) -> str:
    if unit and instrument and value > 0:
        return FORMATTERS[unit](instrument, value)
    return str(value)


def _rule_words(instrument: Instrument | None, rule: Rule, value: int) -> str:
    if rule == Rule.REFRESH_SEED:
        return _words(rule)  # whoever knows the seed can tell what icebergs hide
    if rule == Rule.PHASE:
        return f"{_words(rule)} {_words(Phase(value))}"
    if rule == Rule.CLOSES_AT:
        return f"{_words(rule)} {closing_time_text(value)}"
    unit = Unit.TICKS if rule == Rule.PRICE_STEP else RULE_UNITS.get(rule)
    return f"{_words(rule)} {_value(instrument, unit, value)}"
