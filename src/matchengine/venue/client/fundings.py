"""Builders of instructions for :meth:`matchengine.ExchangeClient.fund`, with the arguments of the client's methods.

They raise TypeError or ValueError for a malformed argument.  With ``consume_invalid``, only the source and the number
can raise: any other fault goes into the instruction, which ``fund(..., consume_invalid=True)`` then has refused.
"""

from typing import Any, Final

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import DecimalValue, decimal_text, whole_number

__all__ = ["deposit", "post_withdrawal", "transfer", "void_withdrawal", "withdraw"]

_MAX_FAULT_TEXT: Final = 200


def deposit(
    account: int, asset: str, amount: DecimalValue, *, source: str = "", number: int = 0, consume_invalid: bool = False
) -> pb.Funding:
    """Return an instruction to credit an account."""
    funding = _numbered(pb.FUNDING_KIND_DEPOSIT, source, number)
    return _moving(funding, asset, amount, consume_invalid=consume_invalid, account=account)


def transfer(
    account: int,
    to_account: int,
    asset: str,
    amount: DecimalValue,
    *,
    source: str = "",
    number: int = 0,
    consume_invalid: bool = False,
) -> pb.Funding:
    """Return an instruction to move free funds to another account."""
    funding = _numbered(pb.FUNDING_KIND_TRANSFER, source, number)
    return _moving(funding, asset, amount, consume_invalid=consume_invalid, account=account, to_account=to_account)


def withdraw(
    account: int, asset: str, amount: DecimalValue, *, source: str = "", number: int = 0, consume_invalid: bool = False
) -> pb.Funding:
    """Return an instruction to lock free funds until the withdrawal is posted or voided."""
    funding = _numbered(pb.FUNDING_KIND_WITHDRAW, source, number)
    return _moving(funding, asset, amount, consume_invalid=consume_invalid, account=account)


def post_withdrawal(source: str, number: int) -> pb.Funding:
    """Return an instruction to complete a withdrawal, whose funds then leave the exchange."""
    return _numbered(pb.FUNDING_KIND_POST_WITHDRAWAL, source, number)


def void_withdrawal(source: str, number: int) -> pb.Funding:
    """Return an instruction to cancel a withdrawal and unlock its funds."""
    return _numbered(pb.FUNDING_KIND_VOID_WITHDRAWAL, source, number)


def _numbered(kind: pb.FundingKind, source: str, number: int) -> pb.Funding:
    return pb.Funding(kind=kind, source=source, number=whole_number("number", number, bits=64))


def _moving(
    funding: pb.Funding, asset: str, amount: DecimalValue, *, consume_invalid: bool, **accounts: int
) -> pb.Funding:
    """The numbered ``funding`` with its terms, or else with the reason why its fields cannot hold them."""
    try:
        terms: dict[str, Any] = {field: whole_number(field, account) for field, account in accounts.items()}
        if not isinstance(asset, str | bytes):
            raise TypeError(f"asset: {asset!r:.40} is {type(asset).__name__}, not a string")
        funding.MergeFrom(pb.Funding(asset=asset, amount=decimal_text("amount", amount), **terms))
    except (TypeError, ValueError) as error:
        if not consume_invalid:
            raise
        funding.invalid = str(error)[:_MAX_FAULT_TEXT]
    return funding
