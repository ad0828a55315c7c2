"""Tables of what a real node knows."""

from decimal import Decimal

import pytest

from matchengine import BUY, SELL, data
from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.testing import Venue

FILLS = 30


def trade(addresses):
    """Account 2 buys from account 1; then the tick size changes, and it buys once more."""
    with ExchangeClient(addresses) as maker, ExchangeClient(addresses, account=2) as taker:
        maker.add_instrument("ACME", "0.01", "1")
        maker.new_order("ACME", SELL, str(FILLS), "10.25", cl_ord_id=1)
        for number in range(1, FILLS + 1):
            taker.new_order("ACME", BUY, "1", "10.25", cl_ord_id=number)
        maker.change_instrument("ACME", "0.005", "1")
        maker.new_order("ACME", SELL, "5", "10.375", cl_ord_id=2)
        taker.new_order("ACME", BUY, "2", "10.375", cl_ord_id=FILLS + 1)


def check(addresses):
    trade(addresses)
    with ExchangeReader(addresses, account=2) as reader:
        trades = data.trades(reader, "ACME")
        assert trades["price"].to_pylist() == [Decimal("10.25")] * FILLS + [Decimal("10.375")]
        assert trades["taker"].to_pylist() == ["buy"] * (FILLS + 1)
        sequence = reader.depth("ACME").sequence
        assert data.trades(reader, "ACME", after=sequence).num_rows == 0
        assert data.trades(reader, "ACME", after=sequence).column_names == data.trades(reader, "ACME").column_names
        fills = data.executions(reader)
        assert fills["last_px"].to_pylist() == trades["price"].to_pylist()
        assert fills["trade_id"].to_pylist() == trades["trade_id"].to_pylist()
        assert data.executions(reader, all_reports=True).num_rows > FILLS + 1
        assert data.book(reader, "ACME").to_pylist() == [
            {"side": "sell", "price": Decimal("10.375"), "quantity": Decimal(3), "orders": 1}
        ]


def check_the_journal(addresses):
    with ExchangeReader(addresses) as reader:
        trades = data.trades(reader, "ACME")
        middle = trades["time"][10].value
        before, behind = data.trades(reader, "ACME", until=middle), data.trades(reader, "ACME", since=middle)
        assert before["trade_id"].to_pylist() + behind["trade_id"].to_pylist() == trades["trade_id"].to_pylist()
        assert behind["time"][0].value == middle
        assert data.orders(reader).select(["cl_ord_id", "order_qty", "cum_qty", "avg_px"]).to_pylist() == [
            {"cl_ord_id": 1, "order_qty": FILLS, "cum_qty": FILLS, "avg_px": Decimal("10.25")},
            {"cl_ord_id": 2, "order_qty": 5, "cum_qty": 2, "avg_px": Decimal("10.375")},
        ]
        assert data.executions(reader, cl_ord_id=2)["liquidity"].to_pylist() == ["maker"]
        made_here = data.candles(trades, "1d")
        assert data.daily_statistics(reader, "ACME").select(made_here.column_names).equals(made_here)
        pages = [*reader.pages(reader.past_reports, all_accounts=True, limit=7)]
        copied = [row.message() for each in reader.drop_copy(until=pages[-1].index) for row in each.rows()]
        assert copied == [report for page in pages for report in page.reports]
        assert len(copied) > 3 * FILLS


def send_a_file(addresses, directory):
    path = directory / "orders.csv"
    path.write_text(
        "action,cl_ord_id,side,price,quantity,time_in_force\n"
        "new,1,buy,10.25,5,gtc\nreplace,1,,10.30,6,\nnew,2,sell,10.30,4,ioc\ncancel,1,,,,\ncancel,1,,,,\n"
    )
    with ExchangeClient(addresses, account=7) as client:
        client.add_instrument("FILE", "0.01", "1")
        reports = data.send_orders(client, data.order_flow(path), "FILE", account=7)
    assert reports["exec_type"].to_pylist() == ["0", "5", "0", "F", "F", "4", "9"]
    assert set(reports["account"].to_pylist()) == {7}


@pytest.mark.ci
def test_trades_executions_and_the_book_of_a_node(tmp_path):
    with Venue("[venue]") as venue:
        check(venue.address)
        check_the_journal(venue.address)
        send_a_file(venue.address, tmp_path)
