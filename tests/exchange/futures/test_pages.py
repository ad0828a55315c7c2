"""Pages of open orders and of positions equal a search through the whole clearing house."""

from futures_tools import random_history, seeds
from implementations import restored

from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.venue.server import futures_views


def check_orders(engine, orders):
    for account in {each.account for each in orders}:
        for instrument in (None, *engine.instruments):
            own = [each for each in orders if each.account == account]
            own = [each for each in own if instrument is None or each.instrument == instrument.number]
            symbol = instrument.symbol if instrument else ""
            assert engine.open_orders(account, symbol=symbol) == own
            if own:
                assert engine.open_orders(account, own[0].order_id, 2, symbol) == own[1:3]


def check_positions(engine, market):
    pages = [futures_views.page_of_positions(engine, market, 0)]
    while pages[-1].HasField("next_account"):
        pages.append(futures_views.page_of_positions(engine, market, pages[-1].next_account))
    found = [(each.account, each.position_side) for page in pages for each in page.positions]
    assert found == sorted((each.wallet.account, each.side) for each in market.open_positions.values())
    waiting = [each for each in engine.futures.conditional_orders.values() if each.position.contract is market.contract]
    found = [each.order_id for page in pages for each in page.conditional_orders]
    assert sorted(found) == sorted(each.order_id for each in waiting)
    assert market.conditional_keys == {each.position.key for each in waiting}
    return len(waiting)


@seeds(quick=2, ci=4)
def test_pages_equal_a_search(seed, monkeypatch):
    monkeypatch.setattr(futures_views, "_ROWS_PER_PAGE", 2)
    engine = MatchingEngine(seed, is_recorded=True)
    conditional = 0
    for place, step in enumerate(random_history(seed, engine)):
        engine.execute(step.batch, step.time)
        for each in () if place % 20 else (engine, restored(engine, is_recorded=True)):
            check_orders(each, [*filter(None, map(each.order_by_id, range(each.totals()[1] + 1)))])
            conditional += sum(check_positions(each, market) for market in each.futures.markets.values())
    assert conditional
