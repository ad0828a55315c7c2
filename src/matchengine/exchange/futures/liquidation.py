"""Margin calls and liquidations.

Rules of this file.  A moving mark rings only the alarms of positions that it may have taken across a margin call or a
liquidation.  Alarms are in no snapshot, and differ from node to node.  That is safe because they ring early and never
late, and because examining an account that has crossed neither line changes nothing but its alarms.
"""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.books import Books
from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.full_reports import FullReport, Liquidity
from matchengine.exchange.futures.clearing import Clearing
from matchengine.exchange.futures.orders import Orders
from matchengine.exchange.futures.reports import Reports, position_part
from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import BUY, OPPOSITE, SELL, MarginGroup, Position, Wallet
from matchengine.exchange.types import (
    ExecType,
    FuturesEvent,
    FuturesFlag,
    OrdStatus,
    OrdType,
    PositionSide,
    Reason,
    TimeInForce,
)

#: How the client ids of liquidations begin, as at Binance.
LIQUIDATION_PREFIX: Final = "autoclose-"

#: A margin call comes when the maintenance margin is this many percent of the equity.
_CALL_PERCENT: Final = 80
#: A change of a notional moves the equity by as much, and the line of a margin call by at most 0.5 / 0.8 of it.
_MAX_APPROACH: Final = 2
#: What cutting amounts can add to that approach, for each position.
_ROUNDING_UNITS: Final = 4


def set_alarms(state: State, group: MarginGroup, equity: int, maintenance: int) -> bool:
    """Set the alarms of a group whose equity is above its maintenance margin; returns whether it has a margin call."""
    above_call = equity * _CALL_PERCENT - maintenance * 100
    distance = min(equity - maintenance, abs(above_call) // _CALL_PERCENT)
    # While no position has used up its share of the distance, the group cannot have crossed a line.
    share = max(distance // len(group.positions) - _ROUNDING_UNITS, 0) // _MAX_APPROACH
    for position in group.positions:
        contract = position.contract
        reach = share * contract.marks_per_tick // (abs(position.lots) * contract.unit) + 1
        alarms = state.markets[contract.number].margin_alarms
        alarms.set(position.key, low=contract.mark - reach, high=contract.mark + reach)
    return above_call <= 0


class Liquidations:
    """Each method that yields can pause there."""

    def __init__(self, state: State, books: Books, reports: Reports, clearing: Clearing, orders: Orders) -> None:
        self._state = state
        self._books = books
        self._reports = reports
        self._clearing = clearing
        self._orders = orders

    def examine(self) -> Iterator[None]:
        """Examine the accounts that have changed, or whose alarms a mark has reached, in the order of their numbers."""
        state = self._state
        while state.moved:
            market = state.markets[state.moved.pop()]
            for key in market.margin_alarms.take_ringing(market.contract.mark):
                state.changed.add(market.open_positions[key].wallet.account)
                yield
            for account in market.order_alarms.take_ringing(market.contract.mark):
                state.exposed.add(account)
                yield
        while state.changed:
            accounts = sorted(state.changed)
            state.changed.clear()
            for account in accounts:
                wallet = state.wallets[account]
                if not wallet.is_exempt:
                    state.note_exposure(wallet)
                    yield from self._examine(wallet)
                    yield

    def _examine(self, wallet: Wallet) -> Iterator[None]:
        groups = wallet.margin_groups()
        if not groups and wallet.cross < 0:
            self._clear(wallet, wallet.cross)
        for group in groups:
            equity = group.equity()
            maintenance = group.maintenance_margin()
            if equity <= maintenance:
                yield from self._liquidate(wallet, group, equity)
                continue
            has_call = set_alarms(self._state, group, equity, maintenance)
            for position in group.positions:
                if has_call and not position.has_margin_call:
                    self._reports.event(FuturesEvent.MARGIN_CALL, position, position.maintenance_margin())
                position.has_margin_call = has_call

    def _liquidate(self, wallet: Wallet, group: MarginGroup, equity: int) -> Iterator[None]:
        is_isolated = group.positions[0].is_isolated
        for position in group.positions if is_isolated else wallet.sorted_positions():
            # An isolated position outlives a cross liquidation, but its other orders had their margin in that wallet.
            yield from self._cancel_orders(position, keeps_exits=position.is_isolated and not is_isolated)
        kept = wallet.cross if is_isolated else 0
        deficit = max(-equity, 0)
        notional = max(sum(abs(each.notional()) for each in group.positions), 1)
        for position in group.positions:
            self._take_over(position, _closing_price(position, deficit, notional))
            yield
        self._clear(wallet, wallet.cross - kept)

    def _cancel_orders(self, position: Position, *, keeps_exits: bool) -> Iterator[None]:
        """Cancel the orders of a position; with ``keeps_exits``, neither reduce-only nor conditional ones."""
        orders = (order for order in position.orders.values() if not (keeps_exits and order.is_reduce_only))
        yield from self._clearing.cancel(orders, Reason.LIQUIDATED)
        for waiting in [] if keeps_exits else [*position.conditional_orders.values()]:
            self._orders.expire(waiting, Reason.LIQUIDATED)
            yield

    def _take_over(self, position: Position, price: int) -> None:
        """Trade a whole position with the insurance fund, outside the book."""
        state = self._state
        contract = position.contract
        lots = abs(position.lots)
        side = SELL if position.lots > 0 else BUY
        funds_position = state.keep_position(state.position(contract.terms.fund_account, contract, PositionSide.BOTH))
        closing = self._new_order(position, side, price, lots)
        taking = self._new_order(funds_position, OPPOSITE[side], price, lots)
        trade_id = self._books.lend_trade_id()
        self._fill(position, closing, trade_id, Liquidity.TAKER)
        self._fill(funds_position, taking, trade_id, Liquidity.MAKER)

    def _new_order(self, position: Position, side: int, price: int, lots: int) -> FullReport:
        account = position.wallet.account
        order_id = self._books.lend_order_id()
        text_id = f"{LIQUIDATION_PREFIX}{order_id}"
        self._books.add_texts(pack_text(account, text_id))
        report = FullReport(
            exec_type=ExecType.NEW,
            ord_status=OrdStatus.NEW,
            side=side,
            instrument=position.contract.number,
            account=account,
            order_id=order_id,
            cl_ord_id=number_of(text_id),
            price=price,
            leaves_qty=lots,
            sequence=self._reports.next_sequence(account),
            order_qty=lots,
            entry_time=self._state.time,
            ord_type=OrdType.LIMIT,
            time_in_force=TimeInForce.IOC,
            text_id=text_id,
            futures=position_part(position, flags=FuturesFlag.LIQUIDATION),
        )
        self._reports.write(report)
        return report

    def _fill(self, position: Position, order: FullReport, trade_id: int, liquidity: Liquidity) -> None:
        profit, _ = self._state.book_fill(position, order.side, order.price, order.order_qty, fee_rate=0)
        fill = replace(
            order,
            exec_type=ExecType.TRADE,
            ord_status=OrdStatus.FILLED,
            trade_id=trade_id,
            last_px=order.price,
            last_qty=order.order_qty,
            leaves_qty=0,
            cum_qty=order.order_qty,
            sequence=self._reports.next_sequence(order.account),
            liquidity=liquidity,
            cum_notional=order.price * order.order_qty,
            futures=position_part(position, flags=FuturesFlag.LIQUIDATION, amount=profit),
        )
        self._reports.write(fill)

    def _clear(self, wallet: Wallet, amount: int) -> None:
        """Move an amount from a cross wallet to the insurance fund."""
        if not amount:
            return
        fund = self._state.wallets[self._state.any_contract().terms.fund_account]
        self._state.credit(wallet, -amount)
        self._reports.event(FuturesEvent.INSURANCE_CLEAR, wallet, -amount)
        self._state.credit(fund, amount)
        self._reports.event(FuturesEvent.INSURANCE_CLEAR, fund, amount)


def _closing_price(position: Position, deficit: int, notional: int) -> int:
    """The mark in ticks, moved in the account's favour by the fraction ``deficit / notional`` and by rounding."""
    contract = position.contract
    divisor = notional * contract.marks_per_tick
    if position.lots > 0:
        price = -(-contract.mark * (notional + deficit) // divisor)
    else:
        price = contract.mark * (notional - deficit) // divisor
    return min(max(price, 1), contract.highest_price)
