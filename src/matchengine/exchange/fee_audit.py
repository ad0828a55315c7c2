"""Checks the fee of each fill in an instrument with assets against the rate of its account.

Rules of this file.  The audit takes the rates from the engine, but computes the fees with its own arithmetic.  Reports
do not show how an order's earlier fees were rounded, or whether a rebate was capped.  So a fee is checked to within one
unit, and a rebate may be smaller than its rate implies.
"""

from collections.abc import Callable, Iterable
from typing import Final

from matchengine.exchange import layout
from matchengine.exchange.bounds import OWN_RATES
from matchengine.exchange.codec import batch_header, unpack_batch
from matchengine.exchange.fee_rates import FeeRates
from matchengine.exchange.full_reports import FullReport, Liquidity, SettlementPart
from matchengine.exchange.money_audit import ImbalanceError
from matchengine.exchange.types import WHOLE_RATE, CommandType, ExecType, Rule

#: The kinds of batches that define or delist a spot instrument, or set its assets, which include its fee settings.
_DEFINITIONS: Final = (
    layout.KIND_INSTRUMENT,
    layout.KIND_INSTRUMENT_ASSETS,
    layout.KIND_SPOT_LISTING,
    layout.KIND_REDEMPTION,
)
_RATE_SETTINGS: Final = {
    *((CommandType.SET_LIMIT, limit) for limit in OWN_RATES),
    *((CommandType.SET_RULE, rule) for rule in (Rule.MAKER_FEE, Rule.TAKER_FEE)),
}


def check_fees(batch: bytes, reports: Iterable[FullReport], rates: Callable[[int, int], FeeRates]) -> None:
    """Raise ImbalanceError if the fee of any fill in a batch's reports does not match its rate.

    ``rates(account, instrument)`` returns the rates in force after the batch.  If the batch itself can change a rate,
    its fills may have preceded the change, so they are not checked.
    """
    fills = [(each, each.settlement) for each in reports if each.exec_type == ExecType.TRADE and each.settlement]
    if not fills or _may_change_rates(batch):
        return
    for fill, settled in fills:
        _check_fill(fill, settled, rates(fill.account, fill.instrument))


def _may_change_rates(batch: bytes) -> bool:
    try:
        kind = batch_header(batch).kind
        settings = unpack_batch(batch) if kind == layout.KIND_RULES else []
    except ValueError:
        # A malformed batch changes no rate.  It can still have fills, if an auction was due at its time.
        return False
    return kind in _DEFINITIONS or any((each.type, each.setting) in _RATE_SETTINGS for each in settings)


def _check_fill(fill: FullReport, settled: SettlementPart, rates: FeeRates) -> None:
    rate = rates.taker if fill.liquidity == Liquidity.TAKER else rates.maker
    if fill.liquidity == Liquidity.AUCTION:
        rate = max(rate, 0)
    amount = settled.received if settled.fee_asset == settled.received_asset else settled.paid
    excess = settled.fee * WHOLE_RATE - amount * rate
    is_too_high = settled.fee > 0 if rate < 0 else excess >= WHOLE_RATE
    if is_too_high or excess <= -WHOLE_RATE:
        raise ImbalanceError(
            f"report {fill.sequence} of account {fill.account}: its fee is {settled.fee} of asset "
            f"{settled.fee_asset}, but the account's rate is {rate} millionths of {amount}"
        )
