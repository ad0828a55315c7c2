"""The batch that lists an instrument together with its assets, so that no unfunded order can arrive in between.

body = u8 may relist | a KIND_INSTRUMENT_ASSETS body, whose instrument is ignored | a KIND_INSTRUMENT body
"""

from typing import Final

import msgspec

from matchengine.exchange.assets import AssetTable
from matchengine.exchange.books import Books
from matchengine.exchange.codec import BATCH_HEADER_BYTES, pack_batch_header
from matchengine.exchange.instruments import InstrumentTable, is_definition, parse_definition
from matchengine.exchange.layout import KIND_SPOT_LISTING
from matchengine.exchange.money_codec import NAMING, AssetNaming, pack_naming, unpack_naming
from matchengine.exchange.types import WHOLE_RATE, Phase, Reason, Rule

_DEFINITION_AT: Final = 1 + NAMING.size


class SpotListing(msgspec.Struct, frozen=True, gc=False):
    """A packed definition and its assets; ``may_relist`` allows reusing the symbol of a delisted instrument."""

    definition: bytes
    naming: AssetNaming
    may_relist: bool = False

    def pack(self) -> bytes:
        """The whole batch."""
        naming = pack_naming(self.naming)[BATCH_HEADER_BYTES:]
        return pack_batch_header(KIND_SPOT_LISTING, 1) + bytes([self.may_relist]) + naming + self.definition

    def check(self, instruments: InstrumentTable, assets: AssetTable, books: Books) -> tuple[int, Reason]:
        """Validate the listing; returns (0, NONE) or (0, the reason for a refusal).

        If the instrument is already listed on exactly these terms, returns (its number, DUPLICATE_INSTRUMENT).
        """
        instrument = parse_definition(self.definition, len(instruments) + 1)
        if instrument is None:
            return 0, Reason.INVALID_INSTRUMENT
        wanted = assets.resolve(self.naming, instrument)
        listed = instruments.find(instrument.symbol)
        if listed is not None and books.rule(listed.number, Rule.PHASE) != Phase.DELISTED:
            is_repeat = listed.pack() == self.definition and books.assets(listed.number) == wanted
            return listed.number if is_repeat else 0, Reason.DUPLICATE_INSTRUMENT
        # A late retry must not reopen a market that has since been delisted.
        if listed is not None and not self.may_relist:
            return 0, Reason.INSTRUMENT_DELISTED
        if isinstance(wanted, Reason):
            return 0, wanted
        if wanted.max_fee > WHOLE_RATE:
            return 0, Reason.INVALID_RULE
        return 0, Reason.NONE if books.has_room_for(wanted.fee_account) else Reason.TOO_MANY_ACCOUNTS


def unpack_spot_listing(body: bytes) -> SpotListing | None:
    """The listing that follows a batch's header, or None if it is malformed."""
    definition = body[_DEFINITION_AT:]
    if not is_definition(definition):
        return None
    return SpotListing(definition, unpack_naming(body[1:_DEFINITION_AT]), bool(body[0]))
