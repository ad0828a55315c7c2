"""Wallets and positions as clients read them."""

from bisect import bisect_left
from collections.abc import Collection
from itertools import groupby
from typing import TYPE_CHECKING, Final, cast

from matchengine.exchange.decimals import (
    format_entry_price,
    format_mark,
    format_quantity,
)
from matchengine.exchange.futures.contracts import Contract
from matchengine.exchange.futures.wallets import BUY, KEYS_PER_ACCOUNT, SELL, LiquidationMarks, Position, Wallet
from matchengine.v1 import futures_pb2 as pb
from matchengine.venue.server.contract_views import wire_amount
from matchengine.venue.server.market_data import wire_order

if TYPE_CHECKING:
    from matchengine.exchange.futures.state import ContractMarket
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.v1.exchange_pb2 import PositionSide

#: An account can have 200 conditional orders, and a page has to fit one message.
_ROWS_PER_PAGE: Final = 2000


def wire_wallet(engine: MatchingEngine, account: int, only: Collection[int] | None = None) -> pb.WalletResponse:
    """An account's wallet, with its settings and positions in all contracts or ``only`` in some."""
    futures = engine.futures
    response = pb.WalletResponse(sequence=engine.account_sequence(account))
    if not futures.markets:
        return response
    wallet = futures.wallet(account)
    positions = [each for each in wallet.sorted_positions() if each.lots or each.orders]
    sums = {
        "wallet": wallet.total,
        "cross_wallet": wallet.cross,
        "unrealized_profit": sum(each.unrealized_profit() for each in positions),
        "cross_unrealized_profit": sum(each.unrealized_profit() for each in positions if not each.is_isolated),
        "position_margin": sum(each.position_margin() for each in positions),
        "order_margin": sum(each.order_margin() for each in positions),
        "maintenance_margin": sum(each.maintenance_margin() for each in positions),
        "available": wallet.available(),
        "withdrawable": futures.withdrawable(wallet),
    }
    if wallet.unearned is not None:
        sums["unearned"] = wallet.unearned
    for field, units in sums.items():
        setattr(response, field, wire_amount(futures.any_contract(), units))
    response.asset = futures.any_contract().asset.symbol
    response.hedge_mode = wallet.is_hedged
    response.exempt = wallet.is_exempt
    response.update_time = wallet.update_time
    numbers = futures.markets.keys() if only is None else futures.markets.keys() & only
    markets = (futures.markets[number] for number in sorted(numbers))
    response.settings.extend(_wire_settings(wallet, market.contract) for market in markets)
    if shown := [each for each in positions if each.contract.number in numbers]:
        marks = LiquidationMarks(wallet)
        response.positions.extend(_wire_position(each, marks) for each in shown)
    return response


def _wire_settings(wallet: Wallet, contract: Contract) -> pb.ContractSettings:
    leverage = wallet.leverage(contract)
    return pb.ContractSettings(
        symbol=contract.instrument.symbol,
        leverage=leverage,
        isolated=contract.number in wallet.isolated,
        max_notional=wire_amount(contract, contract.max_notional(leverage)),
    )


def _wire_position(position: Position, marks: LiquidationMarks) -> pb.FuturesPosition:
    contract = position.contract
    instrument = contract.instrument
    decimals = contract.asset.decimals
    return pb.FuturesPosition(
        account=position.wallet.account,
        symbol=instrument.symbol,
        position_side=cast("PositionSide", position.side),
        quantity=format_quantity(instrument, position.lots),
        notional=wire_amount(contract, position.notional()),
        entry_price=format_entry_price(instrument, position.cost, decimals, position.lots),
        break_even_price=format_entry_price(instrument, position.break_even_cost, decimals, position.lots),
        mark_price=format_mark(instrument, contract.mark),
        liquidation_price=format_mark(instrument, marks.of(position)),
        unrealized_profit=wire_amount(contract, position.unrealized_profit()),
        realized_profit=wire_amount(contract, position.realized_profit),
        leverage=position.leverage,
        isolated=position.is_isolated,
        isolated_wallet=wire_amount(contract, position.isolated_wallet),
        position_margin=wire_amount(contract, position.position_margin()),
        order_margin=wire_amount(contract, position.order_margin()),
        maintenance_margin=wire_amount(contract, position.maintenance_margin()),
        bid_notional=wire_amount(contract, position.open_value(BUY)),
        ask_notional=wire_amount(contract, position.open_value(SELL)),
        update_time=position.update_time,
    )


def page_of_positions(engine: MatchingEngine, market: ContractMarket, first_account: int) -> pb.PositionsResponse:
    """The positions and conditional orders of whole accounts.  It sorts all their keys, and belongs on a thread."""
    futures = engine.futures
    contract = market.contract
    keys = sorted(market.open_positions.keys() | market.conditional_keys)
    later_keys = keys[bisect_left(keys, first_account * KEYS_PER_ACCOUNT) :]
    page = pb.PositionsResponse()
    for account, _ in groupby(later_keys, lambda key: key // KEYS_PER_ACCOUNT):
        if len(page.positions) + len(page.conditional_orders) >= _ROWS_PER_PAGE:
            page.next_account = account
            break
        for position in sorted(futures.wallets[account].positions_in(contract), key=lambda each: each.side):
            if position.lots:
                page.positions.append(_wire_position(position, LiquidationMarks(position.wallet)))
            for waiting in filter(None, map(engine.order_by_id, position.conditional_orders)):
                page.conditional_orders.append(wire_order(engine, waiting, 0, engine.order_status(waiting)))
    return page
