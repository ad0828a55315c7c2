"""The fee rates that an instrument allows, and those that an account is charged.

Rules of this file.  An account's own rate is validated against the instrument when it is set.  The instrument's maximum
rate, and the asset in which fees are paid, can change afterwards, so the rate is clamped again whenever it is charged.
An order's hold (the funds locked for it) therefore always covers its fee.
"""

from typing import NamedTuple

from matchengine.exchange.queries import InstrumentAssets


class FeeRates(NamedTuple):
    """What an account is charged in an instrument, in millionths.  A maker rate below 0 is a rebate."""

    maker: int
    taker: int


def is_fee_rate(assets: InstrumentAssets | None, rate: int) -> bool:
    """Whether a rate fits an instrument: holds must cover it, and rebates are only paid in the quote asset."""
    return _bounded(assets, rate) == rate


def charged_rate(assets: InstrumentAssets | None, own: int | None, standard: int) -> int:
    """An account's ``own`` rate, clamped to what the instrument allows, or else the instrument's ``standard`` rate."""
    return standard if own is None else _bounded(assets, own)


def _bounded(assets: InstrumentAssets | None, rate: int) -> int:
    if assets and not assets.is_fee_received:
        return min(rate, assets.max_fee)
    return max(rate, 0)
