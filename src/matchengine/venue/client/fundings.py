"""Builders of instructions for :meth:`matchengine.ExchangeClient.fund`, with the arguments of the client's methods."""

from __future__ import annotations

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.arguments import decimal_text, whole_number

__all__ = ["deposit", "post_withdrawal", "transfer", "void_withdrawal", "withdraw"]


def deposit(account: int, asset: str, amount: str, *, source: str = "", number: int = 0) -> pb.Funding:
    """Return an instruction to credit an account."""
    return _moving(pb.FUNDING_KIND_DEPOSIT, account, asset, amount, source, number)


def transfer(
    account: int, to_account: int, asset: str, amount: str, *, source: str = "", number: int = 0
) -> pb.Funding:
    """Return an instruction to move free funds to another account."""
    funding = _moving(pb.FUNDING_KIND_TRANSFER, account, asset, amount, source, number)
    funding.to_account = whole_number("to_account", to_account)
    return funding


def withdraw(account: int, asset: str, amount: str, *, source: str = "", number: int = 0) -> pb.Funding:
    """Return an instruction to lock free funds until the withdrawal is posted or voided."""
    return _moving(pb.FUNDING_KIND_WITHDRAW, account, asset, amount, source, number)


def post_withdrawal(source: str, number: int) -> pb.Funding:
    """Return an instruction to complete a withdrawal, whose funds then leave the exchange."""
    return _numbered(pb.FUNDING_KIND_POST_WITHDRAWAL, source, number)


def void_withdrawal(source: str, number: int) -> pb.Funding:
    """Return an instruction to cancel a withdrawal and unlock its funds."""
    return _numbered(pb.FUNDING_KIND_VOID_WITHDRAWAL, source, number)


def _numbered(kind: pb.FundingKind, source: str, number: int) -> pb.Funding:
    return pb.Funding(kind=kind, source=source, number=whole_number("number", number, bits=64))


def _moving(kind: pb.FundingKind, account: int, asset: str, amount: str, source: str, number: int) -> pb.Funding:
    funding = _numbered(kind, source, number)
    funding.account, funding.asset = whole_number("account", account), asset
    funding.amount = decimal_text("amount", amount)
    return funding
