"""Checks the invariants of futures from full reports alone.

Rules of this file.  It shares no arithmetic with the clearing house, and takes none of its sums on trust: positions and
wallets are added up from fills and events.  It knows no rates, so it accepts the size of each fee, funding payment and
isolated margin, and checks where that money goes.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from fractions import Fraction
from typing import Final, NamedTuple

from matchengine.exchange.full_reports import FullReport, FuturesPart
from matchengine.exchange.futures.state import State
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.money_audit import ImbalanceError
from matchengine.exchange.queries import Asset
from matchengine.exchange.types import ExecType, FuturesEvent, FuturesFlag, MovementKind, PositionSide, Side

_PAYMENTS: Final = (FuturesEvent.TRANSFER, FuturesEvent.FUNDING, FuturesEvent.FEE, FuturesEvent.INSURANCE_CLEAR)


class _Place(NamedTuple):
    instrument: int
    position_side: int


@dataclass(slots=True)
class _Position:
    lots: int = 0
    cost: int = 0
    isolated_wallet: int = 0


@dataclass(slots=True)
class _Wallet:
    """``total`` is the cross wallet plus the isolated wallets.  A position that has nothing is left out."""

    total: int = 0
    positions: dict[_Place, _Position] = field(default_factory=dict)

    @property
    def cross(self) -> int:
        return self.total - sum(each.isolated_wallet for each in self.positions.values())

    def keep(self, place: _Place, position: _Position) -> None:
        if position == _Position():
            self.positions.pop(place, None)
        else:
            self.positions[place] = position


class FuturesAudit:
    """Is fed all full reports of an exchange, from its beginning or from :meth:`begin_with`.

    It raises ImbalanceError, after which it is of no use, unless all of this holds:

    - After each batch, the positions in each contract add up to 0.
    - After each batch, all wallets minus all costs are what has left the spot balances.
    - The wallets and the position in each report follow from the earlier reports.
    - No reduce-only order enlarges or reverses a position, and no position of hedge mode changes its sign.

    ``instrument`` and ``asset`` find the definitions by their numbers.
    """

    def __init__(self, instrument: Callable[[int], Instrument | None], asset: Callable[[int], Asset | None]) -> None:
        #: What has left the spot balances for the futures wallets, by asset.
        self.totals = Counter[int]()
        self._instrument = instrument
        self._asset = asset
        self._wallets = defaultdict[int, _Wallet](_Wallet)
        #: By contract: the sum of its positions, and the amount that one tick times one lot is worth.
        self._net_lots = Counter[int]()
        self._units: dict[int, int] = {}
        self._wallets_minus_costs = 0

    def begin_with(self, state: State) -> None:
        """Take the state of a snapshot, before anything is fed; its sums are checked."""
        self.totals.update(state.money())
        self._wallets.update(_wallets_of(state))
        for wallet in self._wallets.values():
            self._wallets_minus_costs += wallet.total
            for place, position in wallet.positions.items():
                self._wallets_minus_costs -= position.cost
                self._net_lots[place.instrument] += position.lots
        self._check_sums()

    def feed(self, reports: Iterable[FullReport]) -> int:
        """Check the reports of the next batch; returns how many of them are about futures."""
        count = 0
        in_transit = Counter[int]()
        for report in reports:
            if report.balance and report.movement and report.movement.kind == MovementKind.FUTURES_TRANSFER:
                self.totals[report.balance.asset] -= report.movement.amount
                in_transit[report.account] -= report.movement.amount
            part = report.futures
            if part is None:
                continue
            if report.exec_type == ExecType.MOVEMENT and report.ord_status == FuturesEvent.TRANSFER:
                in_transit[report.account] -= part.amount
            try:
                self._follow(report, part)
            except ImbalanceError as error:
                raise ImbalanceError(f"report {report.sequence} of account {report.account}: {error}") from None
            count += 1
        for account, amount in in_transit.items():
            if amount:
                raise ImbalanceError(f"account {account} has lost {amount} between its spot balance and its wallet")
        self._check_sums()
        return count

    def compare(self, state: State) -> None:
        """Check the clearing house after the last batch, so that nothing has changed without a report."""
        found = _wallets_of(state)
        for account in sorted({*found, *self._wallets}):
            has = found.get(account, _Wallet())
            reported = self._wallets[account]
            if has.total != reported.total:
                raise ImbalanceError(
                    f"account {account} has {has.total} in futures, but {reported.total} by its reports"
                )
            for place in sorted({*has.positions, *reported.positions}):
                try:
                    _check_position(has.positions.get(place, _Position()), reported.positions.get(place, _Position()))
                except ImbalanceError as error:
                    raise ImbalanceError(f"account {account} in contract {place.instrument}: {error}") from None
        if state.transferred != self.totals.total():
            raise ImbalanceError(f"the net transfers are {state.transferred}, but {self.totals.total()} by the reports")

    def _check_sums(self) -> None:
        for instrument, lots in self._net_lots.items():
            if lots:
                raise ImbalanceError(f"contract {instrument}: the positions add up to {lots} lots, not to 0")
        if self._wallets_minus_costs != self.totals.total():
            raise ImbalanceError(
                f"the futures wallets minus the costs are {self._wallets_minus_costs}, "
                f"but the net transfers are {self.totals.total()}"
            )

    # --- one report --------------------------------------------------------------------------

    def _follow(self, report: FullReport, part: FuturesPart) -> None:
        wallet = self._wallets[report.account]
        place = _Place(report.instrument, part.position_side)
        position = wallet.positions.get(place, _Position())
        before = wallet.total - position.cost
        if report.exec_type == ExecType.TRADE:
            self._fill(report, part, position)
            wallet.total += part.amount - part.fee
        elif report.exec_type == ExecType.MOVEMENT:
            if report.ord_status in _PAYMENTS:
                wallet.total += part.amount
            is_isolated_funding = report.ord_status == FuturesEvent.FUNDING and part.flags & FuturesFlag.ISOLATED
            if is_isolated_funding or report.ord_status == FuturesEvent.MARGIN_MOVED:
                position.isolated_wallet += part.amount
        self._wallets_minus_costs += wallet.total - position.cost - before
        wallet.keep(place, position)
        _check_position(_Position(part.position, part.cost, part.isolated_wallet), position)
        _check("wallet", part.wallet, wallet.total)
        _check("cross wallet", part.cross_wallet, wallet.cross)

    def _fill(self, fill: FullReport, part: FuturesPart, position: _Position) -> None:
        sign = 1 if fill.side == Side.BUY else -1
        closed = min(fill.last_qty, max(-sign * position.lots, 0))
        opened = fill.last_qty - closed
        closes_in_hedge_mode = part.position_side not in (PositionSide.BOTH, fill.side)
        if opened and (part.flags & FuturesFlag.REDUCE_ONLY or closes_in_hedge_mode):
            raise ImbalanceError(
                f"a reduce-only order takes the position from {position.lots} "
                f"to {position.lots + sign * fill.last_qty} lots"
            )
        per_lot = sign * fill.last_px * self._unit(fill.instrument, part.asset)
        share = Fraction(closed, abs(position.lots) or 1)
        removed_cost = int(position.cost * share)
        _check("realised profit", part.amount, -closed * per_lot - removed_cost)
        position.lots += sign * fill.last_qty
        position.cost += opened * per_lot - removed_cost
        position.isolated_wallet -= int(position.isolated_wallet * share)
        if opened and part.flags & FuturesFlag.ISOLATED:
            position.isolated_wallet = max(position.isolated_wallet, part.isolated_wallet)
        self._net_lots[fill.instrument] += sign * fill.last_qty

    def _unit(self, number: int, asset_number: int) -> int:
        if number not in self._units:
            instrument = self._instrument(number)
            asset = self._asset(asset_number)
            if instrument is None or asset is None:
                raise ImbalanceError(f"there is no contract {number} in asset {asset_number}")
            tick = Fraction(instrument.tick_size, 10**instrument.price_decimals)
            lot = Fraction(instrument.lot_size, 10**instrument.quantity_decimals)
            self._units[number] = int(tick * lot * 10**asset.decimals)
        return self._units[number]


def _wallets_of(state: State) -> dict[int, _Wallet]:
    wallets = {}
    for account, kept in state.wallets.items():
        wallet = wallets[account] = _Wallet(kept.cross)
        for each in kept.positions.values():
            wallet.total += each.isolated_wallet
            wallet.keep(_Place(each.contract.number, each.side), _Position(each.lots, each.cost, each.isolated_wallet))
    return wallets


def _check_position(found: _Position, right: _Position) -> None:
    _check("position", found.lots, right.lots)
    _check("cost", found.cost, right.cost)
    _check("isolated wallet", found.isolated_wallet, right.isolated_wallet)


def _check(name: str, found: int, right: int) -> None:
    if found != right:
        raise ImbalanceError(f"the {name} is {found}, but {right} follows from the reports")
