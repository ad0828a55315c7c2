"""The replay of a table of orders."""

import csv
import json
import sys
from itertools import product
from unittest.mock import patch

import pytest

from matchengine.cli.main import main
from matchengine.exchange.instruments import Instrument
from matchengine.readers.recordings import order_file
from matchengine.readers.recordings.workload import ACCOUNT, INSTRUMENT_NUMBER
from matchengine.venue.typed_commands import pack_commands

ORDERS = """action,cl_ord_id,side,price,quantity,time_in_force,symbol
new,"A,17",buy,10.25,5,gtc,ACME
new,2,buy,10.250,1.5,,ACME
replace,"A,17",,,4,,
reduce,2,,,0.5,,
new,m,sell,,3,,
replace,"A,17",,10.5,,,
new,4,sell,10,9,ioc,
cancel,2,,,,,
new,5,buy,-1,1,,
"""


@pytest.fixture
def replay(tmp_path, capsys, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)

    def run(text, *more):
        (tmp_path / "orders.csv").write_text(text)
        code = main(["replay", str(tmp_path / "orders.csv"), "--format", "csv", "--nodes", "0", *more])
        printed = capsys.readouterr()
        return code, printed.out + printed.err

    return run


def test_fills_have_the_ids_and_units_of_the_file(replay, tmp_path):
    code, printed = replay(ORDERS, "--json", "--reports", str(tmp_path / "fills.csv"))
    result = json.loads(printed)
    assert (code, result["messages"], result["trades"], result["trade_differences"]) == (0, 9, 3, None)
    assert result["rejections"] == {"UNKNOWN_ORDER": 1, "PRICE_NEGATIVE": 1}
    assert (tmp_path / "fills.csv").read_text().splitlines() == [
        "seq,taker_id,maker_id,price,qty",
        "5,m,2,10.25,1.0",
        '5,m,"A,17",10.25,2.0',
        '7,4,"A,17",10.50,2.0',
    ]


def test_stops_and_amounts_are_replayed(replay, tmp_path):
    orders = """action,cl_ord_id,side,price,quantity,stop_price,take_profit,amount
new,bid,buy,9,9,,,
new,ask,sell,11,9,,,
new,profit,sell,,2,11.5,true,
replace,profit,,,,11,,
new,spend,buy,,,,,35
"""
    assert replay(orders, "--batch", "3", "--reports", str(tmp_path / "fills.csv"))[0] == 0
    assert (tmp_path / "fills.csv").read_text().splitlines()[1:] == ["5,spend,ask,11.0,3", "5,profit,bid,9.0,2"]


def every_kind_of_row():
    cells = {
        "action": ["new", "cancel", "reduce", "replace"],
        "side": [None, "buy", "sell"],
        "price": [None, "10.25", "7.500", "0", "-1"],
        "quantity": [None, "1.5", "0", "-2"],
        "time_in_force": [None, "gtc", "ioc", "day", "opening", "close"],
    }
    rows = [dict(zip(cells, values, strict=True)) for values in product(*cells.values())]
    attributes = dict.fromkeys(order_file.ATTRIBUTES, "3") | {"take_profit": True}
    buys = [row for row in rows if row["side"] == "buy" and not row["time_in_force"]]
    rows += [row | {name: value} for row, (name, value) in product(buys, attributes.items())]
    return [row for row in rows if not order_file.contradiction(row)]


def test_every_row_is_loaded_as_the_bytes_that_a_client_would_send(tmp_path):
    rows = [row | {"cl_ord_id": number} for number, row in enumerate(every_kind_of_row(), 1)]
    with (tmp_path / "orders.csv").open("w", newline="") as file:
        writer = csv.DictWriter(file, [*order_file.COLUMNS, *order_file.ATTRIBUTES])
        writer.writeheader()
        writer.writerows(rows)
    workload, _ = order_file.load_orders(tmp_path / "orders.csv")
    assert workload.messages == len(rows) > 1000
    instrument = Instrument(INSTRUMENT_NUMBER, "CSV", price_decimals=2, quantity_decimals=1, tick_size=1, lot_size=1)
    for position, row in enumerate(rows):
        command = order_file.command_of(row, "CSV", ACCOUNT)
        expected = pack_commands([command], {"CSV": instrument}.get)
        assert workload.batch(position, position + 1) == expected, row


def test_plain_rows_are_loaded_without_protobuf(tmp_path):
    (tmp_path / "orders.csv").write_text(ORDERS)
    with patch.object(order_file, "command_of", wraps=order_file.command_of) as command_of:
        order_file.load_orders(tmp_path / "orders.csv")
    assert [call.args[0]["price"] for call in command_of.call_args_list] == ["-1"]


def test_rejections_are_reported(replay):
    code, printed = replay(ORDERS.replace("symbol", "desk"), "--ignore-column", "desk")
    assert code == 0
    assert "rejected commands: 1 UNKNOWN_ORDER, 1 PRICE_NEGATIVE" in printed


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (ORDERS.splitlines()[0], "the recording is empty"),
        (ORDERS[:-6], "line 10: 4 cells instead of 7"),
        (ORDERS.replace("symbol", "post_only"), "line 2: the column post_only is not supported"),
        (ORDERS.replace("ioc,", "ioc,OTHER"), "the column symbol has 'ACME' and 'OTHER'"),
        (ORDERS.replace("-1", "1e17"), "price 100000000000000000 does not fit 64 bits"),
    ],
    ids=lambda text: text[-20:],
)
def test_what_cannot_be_replayed_fails(replay, text, words):
    code, printed = replay(text)
    assert code == 2
    assert f"orders.csv: {words}" in printed
