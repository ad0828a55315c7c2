"""The batch that lists an instrument together with its assets and rules, so that no order can arrive in between.

::

    body = u8 may relist | a KIND_INSTRUMENT_ASSETS body, whose instrument is ignored | a KIND_INSTRUMENT body | rule*
    rule = u8 rule | i64 value | i64 the price from which a PRICE_STEP applies

Rules exist from the level LISTING_WITH_RULES on.  A listing that has any may have no assets: both are 0 then.
"""

from collections.abc import Container
from struct import Struct
from typing import Final, NamedTuple

import msgspec

from matchengine.exchange import levels
from matchengine.exchange.assets import AssetTable
from matchengine.exchange.books import Books
from matchengine.exchange.bounds import can_add_step, can_set_rule
from matchengine.exchange.codec import BATCH_HEADER_BYTES, pack_batch, pack_batch_header, pack_setting
from matchengine.exchange.fee_rates import is_fee_rate
from matchengine.exchange.instruments import InstrumentTable, definition_size, parse_definition
from matchengine.exchange.layout import INSTRUMENT, KIND_RULES, KIND_SPOT_LISTING, MAX_COMMANDS
from matchengine.exchange.money_codec import NAMING, AssetNaming, pack_naming, unpack_naming
from matchengine.exchange.queries import InstrumentAssets
from matchengine.exchange.types import WHOLE_RATE, CommandType, Phase, Reason, Rule

_DEFINITION_AT: Final = 1 + NAMING.size
_RULE: Final = Struct("<Bqq")
_NO_ASSETS: Final = AssetNaming(instrument=0, base=0, quote=0, fee_account=0)
#: A new instrument follows no calendar, and has no day to end.
_RULES_OF_CALENDARS: Final = (Rule.CALENDAR, Rule.END_DAY)


class RuleSetting(NamedTuple):
    """A value for a rule; a PRICE_STEP applies from ``start`` upwards."""

    rule: int
    value: int
    start: int = 0

    def pack(self, instrument: int) -> bytes:
        """The SET_RULE record."""
        return pack_setting(CommandType.SET_RULE, self.rule, self.value, instrument, start=self.start)


class SpotListing(msgspec.Struct, frozen=True, gc=False):
    """A packed definition, its assets and its rules; ``may_relist`` allows the symbol of a delisted instrument."""

    definition: bytes
    naming: AssetNaming | None
    may_relist: bool = False
    rules: tuple[RuleSetting, ...] = ()

    def pack(self) -> bytes:
        """The whole batch."""
        head = pack_batch_header(KIND_SPOT_LISTING, 1) + bytes([self.may_relist])
        naming = pack_naming(self.naming or _NO_ASSETS)[BATCH_HEADER_BYTES:]
        rules = b"".join(_RULE.pack(*each) for each in self.rules)
        return head + naming + self.definition + rules

    def rules_batch(self, instrument: int) -> bytes:
        """The batch that sets the rules of a valid listing in its new instrument."""
        # The closing time comes last, because no phase could begin after one that has passed.
        in_order = sorted(self.rules, key=lambda each: each.rule == Rule.CLOSES_AT)
        return pack_batch(b"".join(each.pack(instrument) for each in in_order), KIND_RULES)

    def check(
        self, instruments: InstrumentTable, assets: AssetTable, books: Books, contracts: Container[int], level: int
    ) -> tuple[int, Reason]:
        """Validate the listing; returns (0, NONE) or (0, the reason for a refusal).

        If the instrument is already listed with this definition and these assets, returns (its number,
        DUPLICATE_INSTRUMENT).  Rules are not compared, because an operator may have changed them since.
        """
        instrument = parse_definition(self.definition, len(instruments) + 1)
        if instrument is None:
            return 0, Reason.INVALID_INSTRUMENT
        wanted = None if self.naming is None else assets.resolve(self.naming, instrument)
        listed = instruments.find(instrument.symbol)
        if listed is not None and books.rule(listed.number, Rule.PHASE) != Phase.DELISTED:
            has_same_terms = listed.pack() == self.definition and books.assets(listed.number) == wanted
            is_repeat = has_same_terms and listed.number not in contracts
            return listed.number if is_repeat else 0, Reason.DUPLICATE_INSTRUMENT
        # A late retry must not reopen a market that has since been delisted.
        if listed is not None and not self.may_relist:
            return 0, Reason.INSTRUMENT_DELISTED
        if isinstance(wanted, Reason):
            return 0, wanted
        if not self._are_rules_valid(wanted, level):
            return 0, Reason.INVALID_RULE
        if wanted is None:
            return 0, Reason.NONE
        if wanted.max_fee > WHOLE_RATE:
            return 0, Reason.INVALID_RULE
        return 0, Reason.NONE if books.has_room_for(wanted.fee_account) else Reason.TOO_MANY_ACCOUNTS

    def _are_rules_valid(self, assets: InstrumentAssets | None, level: int) -> bool:
        """Whether the books will accept every rule.  They judge each by itself, and would keep the others."""
        steps: list[tuple[int, int]] = []
        for rule, value, start in self.rules:
            if rule in _RULES_OF_CALENDARS or not can_set_rule(rule, value, level):
                return False
            if rule in (Rule.MAKER_FEE, Rule.TAKER_FEE) and not is_fee_rate(assets, value):
                return False
            if rule != Rule.PRICE_STEP:
                continue
            if not value and not start:
                steps.clear()
            elif can_add_step(steps, start, value):
                steps.append((start, value))
            else:
                return False
        return len(self.rules) <= MAX_COMMANDS


def unpack_spot_listing(body: bytes, level: int = levels.NEWEST_LEVEL) -> SpotListing | None:
    """The listing that follows a batch's header, or None if it is malformed at this feature level."""
    rest = body[_DEFINITION_AT:]
    if len(rest) < INSTRUMENT.size or len(rest) < definition_size(rest):
        return None
    definition = rest[: definition_size(rest)]
    records = rest[len(definition) :]
    if len(records) % _RULE.size or (records and level < levels.LISTING_WITH_RULES):
        return None
    rules = tuple(map(RuleSetting._make, _RULE.iter_unpack(records)))
    naming = unpack_naming(body[1:_DEFINITION_AT])
    has_assets = not rules or naming.base or naming.quote
    return SpotListing(definition, naming if has_assets else None, bool(body[0]), rules)
