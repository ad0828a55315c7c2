"""The options with which ``matchengine instrument add`` and ``set`` name assets, and how those are shown."""

from __future__ import annotations

from typing import Annotated, Any, Literal, TypeAlias

from cyclopts import Parameter

from matchengine.cli.options import whole
from matchengine.exchange.grants import LAST_ACCOUNT
from matchengine.exchange.types import WHOLE_RATE
from matchengine.venue.client.arguments import ASSET_OPTIONS

BaseAsset: TypeAlias = Annotated[str | None, Parameter(help="The asset that is traded. Orders then need funds.")]
QuoteAsset: TypeAlias = Annotated[str | None, Parameter(help="The asset that it is paid with. Neither ever changes.")]
FeeMode: TypeAlias = Annotated[
    Literal["quote", "received"] | None,
    Parameter(help="Fees are paid in the quote asset, as at first, or out of what each side receives."),
]
MaxFee: TypeAlias = Annotated[
    int | None,
    whole(0, WHOLE_RATE),
    Parameter(help="The highest fee in the quote asset that may be set, in millionths; at first 0. A buy holds it."),
]
FeeAccount: TypeAlias = Annotated[
    int | None, whole(0, LAST_ACCOUNT), Parameter(help="It gets the fees, and pays the rebates; at first 0.")
]


def given_assets(options: dict[str, Any]) -> dict[str, Any]:
    """Those of a command's options that are about assets, and were given."""
    return {name: options[name] for name in ASSET_OPTIONS if options[name] is not None}


def require_both(symbol: str, assets: dict[str, Any]) -> None:
    """Raise ValueError unless the base and the quote asset are named."""
    if missing := [f"--{name}" for name in ("base", "quote") if name not in assets]:
        raise ValueError(f"{symbol} has no assets yet; give {' and '.join(missing)} as well")
