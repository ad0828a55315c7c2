"""The replay of a table of orders."""

import json
import sys

import pytest

from matchengine.cli.main import main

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
