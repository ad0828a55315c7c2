"""Invalid fundings that consume their numbers.

The leader proposes a placeholder for such a funding: a deposit of an asset that never exists, which the exchange
refuses and remembers like any other request.  The placeholder's amount identifies the funding, and its last bit says
whether the funding's asset was unknown.

Rules of this file.  Only an unknown asset can become valid, and then the leader translates the same funding to another
request than before.  So a repeat is recognized after its execution, by the request that the exchange remembers.
"""

from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING, Final

from matchengine.exchange.decimals import MAX_TEXT, parse_units
from matchengine.exchange.funding import AUTO_SOURCE
from matchengine.exchange.money_codec import NO_ASSET, FundingRequest, MoneyOutcome
from matchengine.exchange.types import MovementKind, Reason
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.funding import FundingFault, translate, unknown_asset, wire_outcome

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine

#: With one more bit, a digest still fits an amount.
_DIGEST_BYTES: Final = 15


def request_or_placeholder(engine: MatchingEngine, funding: pb.Funding) -> FundingRequest:
    """What the leader proposes for a funding; InvalidArgumentError if its source or its number is invalid."""
    translated = translate(engine, funding)
    if isinstance(translated, FundingFault):
        return _placeholder(funding, is_asset_unknown=translated.is_asset_unknown)
    return translated


def identifying_bytes(request: pb.FundWithOptionsRequest) -> bytes:
    """What a request id stands for.  The packed batch will not do, because it changes when an asset is added."""
    return bytes([request.all_or_nothing]) + b"".join(map(_digest, request.fundings))


def wire_outcomes(
    engine: MatchingEngine,
    request: pb.FundWithOptionsRequest,
    proposed: Sequence[FundingRequest],
    outcomes: Sequence[MoneyOutcome],
) -> Iterator[pb.FundingOutcome]:
    """What has become of each funding; nothing if the batch has no outcomes."""
    # A group whose numbers are out of turn was not sent before in this form, so none of its fundings is a repeat.
    is_misnumbered = any(each.reason == Reason.NOT_ATTEMPTED and not each.number for each in outcomes)
    for funding, sent, answered in zip(request.fundings, proposed, outcomes, strict=False):
        outcome = answered
        if answered.reason == Reason.NUMBER_REUSED and not is_misnumbered:
            outcome = _first_outcome(engine, funding) or answered
        wire = wire_outcome(engine, sent, outcome)
        if fault := _fault_behind(engine, funding, outcome):
            wire.reason, wire.text = fault
        yield wire


def _digest(funding: pb.Funding) -> bytes:
    # As in a packed request, 5 and 5.00 are the same amount.
    units, reason = parse_units(funding.amount, MAX_TEXT, 10 ** (2 * MAX_TEXT))
    amount = funding.amount if reason else units
    # The words of ``invalid`` are left out, because they may differ between two releases of a client.
    terms = funding.kind, funding.account, funding.to_account, funding.asset, amount, bool(funding.invalid)
    return blake2b(ascii((funding.source, funding.number, *terms)).encode(), digest_size=_DIGEST_BYTES).digest()


def _placeholder(funding: pb.Funding, *, is_asset_unknown: bool) -> FundingRequest:
    amount = int.from_bytes(_digest(funding)) << 1 | is_asset_unknown
    source = funding.source or AUTO_SOURCE
    # A withdrawal or a transfer would be refused for another reason while its account is frozen.
    return FundingRequest(MovementKind.DEPOSIT, source, funding.number, funding.account, NO_ASSET, amount)


def _first_outcome(engine: MatchingEngine, funding: pb.Funding) -> MoneyOutcome | None:
    """The outcome of the same funding, if it has used its number before or after its asset was added."""
    for request in _placeholder(funding, is_asset_unknown=True), request_or_placeholder(engine, funding):
        if outcome := engine.funding_outcome(request):
            return outcome
    return None


def _fault_behind(engine: MatchingEngine, funding: pb.Funding, outcome: MoneyOutcome) -> FundingFault | None:
    """What was wrong with the funding, if this is the refusal of its placeholder."""
    if outcome.reason != Reason.UNKNOWN_ASSET:
        return None
    was_asset_unknown = outcome.amount & 1
    if was_asset_unknown:
        return unknown_asset(funding.asset)
    translated = translate(engine, funding)
    return translated if isinstance(translated, FundingFault) else None
