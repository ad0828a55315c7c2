"""The client's commands for perpetual futures, beside orders; docs/reference/futures.md has the rules."""

from abc import abstractmethod
from collections.abc import Awaitable, Iterable, Sequence
from typing import Any, Final

from matchengine.errors import RefusedError
from matchengine.exchange.full_reports import ReportType
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import futures_pb2
from matchengine.venue.client.administration import AdministrationClient
from matchengine.venue.client.arguments import DecimalValue, decimal_text, whole_number
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection

_FUTURES: Final = futures_pb2.DESCRIPTOR.services_by_name["Futures"]

#: Cap, maximum leverage, and maintenance rate in millionths, as in Binance's explanation of its liquidation price.
DEFAULT_BRACKETS: Final = (
    ("50000", 125, 4_000),
    ("250000", 100, 5_000),
    ("1000000", 50, 10_000),
    ("5000000", 20, 25_000),
    ("20000000", 10, 50_000),
    ("50000000", 5, 100_000),
    ("100000000", 4, 125_000),
    ("200000000", 3, 150_000),
    ("300000000", 2, 250_000),
    ("500000000", 1, 500_000),
)


def unpinned_mark_note(symbol: str) -> str:
    """What an operator has to know about a contract without a pinned mark."""
    return (
        f"{symbol}: no position can be opened until the mark is pinned; "
        f"`matchengine futures mark {symbol} PRICE` pins it, and so does a flow when `matchengine up` starts"
    )


class FuturesClient(AdministrationClient):
    """A base class of :class:`matchengine.ExchangeClient`, which adds orders."""

    account: int

    @abstractmethod
    async def send(
        self, commands: Sequence[pb.Command], *, account: int | None = None, request_id: str | None = None
    ) -> list[pb.Report]:
        """See :meth:`matchengine.ExchangeClient.send`."""

    def _send_one(self, command: pb.Command, account: int | None, request_id: str | None) -> Awaitable[list[pb.Report]]:
        command.account = self.account if account is None else whole_number("account", account)
        if request_id is None:
            return self.send([command])  # a user's subclass may override send() without its keywords
        return self.send([command], request_id=request_id)

    # --- for operators ---------------------------------------------------------------------

    async def list_contract(
        self,
        symbol: str,
        tick_size: DecimalValue,
        lot_size: DecimalValue,
        *,
        asset: str,
        fund_account: int,
        fee_account: int = 0,
        maker_fee: int = 200,
        taker_fee: int = 500,
        min_notional: DecimalValue = "",
        funding_hours: int = 8,
        brackets: Iterable[tuple[DecimalValue, int, int]] = DEFAULT_BRACKETS,
    ) -> None:
        """List a perpetual contract that is settled in ``asset``, or give a listed one other terms.

        ``fund_account`` is the insurance fund, and the futures wallet of ``fee_account`` receives the fees.  Each
        bracket is a cap, a maximum leverage and a maintenance rate.  Fees and rates are in millionths.  Safe to
        repeat; raises RefusedError for an invalid value.

        A new contract opens no position until :meth:`set_mark` pins its mark.
        """
        terms = futures_pb2.ContractTerms(
            asset=asset,
            fund_account=whole_number("fund_account", fund_account),
            fee_account=whole_number("fee_account", fee_account),
            maker_fee=whole_number("maker_fee", maker_fee),
            taker_fee=whole_number("taker_fee", taker_fee),
            min_notional=decimal_text("min_notional", min_notional),
            funding_hours=whole_number("funding_hours", funding_hours),
        )
        for cap, max_leverage, maintenance_rate in brackets:
            terms.brackets.add(
                cap=decimal_text("cap", cap),
                max_leverage=whole_number("max_leverage", max_leverage),
                maintenance_rate=whole_number("maintenance_rate", maintenance_rate),
            )
        request = futures_pb2.ListContractRequest(
            symbol=symbol,
            tick_size=decimal_text("tick_size", tick_size),
            lot_size=decimal_text("lot_size", lot_size),
            terms=terms,
        )
        await self._operate("ListContract", request, f"{symbol} may still be listed")

    async def set_mark(self, symbol: str, price: DecimalValue, *, replacing: DecimalValue = "") -> None:
        """Pin a contract's mark price, or with ``""`` release it; raises RefusedError if invalid.

        A released mark keeps its value, and new orders can only close positions until a venue's index or an operator
        pins it again.

        A pin at another price than ``replacing`` stays.  So a program that feeds marks does not overwrite an
        operator's pin.  That raises no error: read the contract to see which mark is pinned.
        """
        request = futures_pb2.SetRatesRequest(
            symbol=symbol, mark_price=decimal_text("price", price), replaced_mark=decimal_text("replacing", replacing)
        )
        await self._operate("SetRates", request, f"the mark of {symbol} may still be set")

    async def set_funding_rate(self, symbol: str, rate: DecimalValue) -> None:
        """Set the fraction of their notional that longs pay shorts at each funding; raises RefusedError if invalid."""
        request = futures_pb2.SetRatesRequest(symbol=symbol, funding_rate=decimal_text("rate", rate))
        await self._operate("SetRates", request, f"the funding rate of {symbol} may still be set")

    async def set_exempt(self, accounts: Iterable[int], *, exempt: bool = True) -> None:
        """Exempt accounts, such as a venue's own traders, from margin and liquidation, or end their exemption."""
        request = futures_pb2.SetExemptRequest(accounts=accounts, exempt=exempt)
        await self._operate("SetExempt", request, "the exemptions may still change")

    async def _operate(self, method: str, request: Any, timeout_hint: str) -> None:
        response = await self._unary_call(method, request, timeout_hint, _FUTURES)
        if response.reason:
            raise RefusedError(f"{response.reason}: {response.text}" if response.text else response.reason)

    # --- for one account -------------------------------------------------------------------

    async def set_leverage(
        self, symbol: str, leverage: int, *, account: int | None = None, request_id: str | None = None
    ) -> None:
        """Set the account's leverage in a contract; raises RefusedError if the exchange refuses."""
        setting = pb.SetLeverage(leverage=whole_number("leverage", leverage))
        await self._change(
            pb.Command(symbol=symbol, set_leverage=setting), f"leverage {leverage} in {symbol}", account, request_id
        )

    async def set_margin_type(
        self, symbol: str, *, isolated: bool, account: int | None = None, request_id: str | None = None
    ) -> None:
        """Choose isolated or cross margin in a contract; raises RefusedError while orders or a position are open."""
        setting = pb.SetMarginType(isolated=isolated)
        await self._change(
            pb.Command(symbol=symbol, set_margin_type=setting), f"margin type in {symbol}", account, request_id
        )

    async def set_position_mode(
        self, *, hedge_mode: bool, account: int | None = None, request_id: str | None = None
    ) -> None:
        """Choose hedge mode or one-way mode; raises RefusedError while orders or positions are open."""
        await self._change(
            pb.Command(set_position_mode=pb.SetPositionMode(hedge_mode=hedge_mode)),
            "position mode",
            account,
            request_id,
        )

    async def move_margin(
        self,
        symbol: str,
        amount: DecimalValue,
        *,
        position_side: pb.PositionSide = pb.POSITION_SIDE_BOTH,
        account: int | None = None,
        request_id: str | None = None,
    ) -> None:
        """Add margin to an isolated position, or remove it with an amount below 0; raises RefusedError if refused."""
        move = pb.MoveMargin(position_side=position_side, amount=decimal_text("amount", amount))
        await self._change(
            pb.Command(symbol=symbol, move_margin=move), f"margin of {amount} in {symbol}", account, request_id
        )

    async def futures_transfer(
        self, amount: DecimalValue, *, account: int | None = None, request_id: str | None = None
    ) -> None:
        """Move an amount from the spot balance to the futures wallet, or back if it is below 0.

        Raises RefusedError if the account does not have that much to spare.
        """
        transfer = pb.FuturesTransfer(amount=decimal_text("amount", amount))
        await self._change(pb.Command(futures_transfer=transfer), f"transfer of {amount}", account, request_id)

    async def _change(self, command: pb.Command, what: str, account: int | None, request_id: str | None) -> None:
        for report in (await self._send_one(command, account, request_id))[:1]:
            if report.exec_type == ReportType.REJECTED and report.reason != "SETTING_UNCHANGED":
                rule = report.text or explain_rejection(command, report.reason, RejectionFacts()) or "it is refused"
                raise RefusedError(f"{what}: {report.reason}: {rule}")
