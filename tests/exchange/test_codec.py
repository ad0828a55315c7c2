"""The codec against the documented bytes and the exchange; and that nothing else packs."""

import ast
import re
from pathlib import Path

import pytest

from matchengine.exchange import codec
from matchengine.exchange.codec import (
    Attributes,
    CommandRecord,
    CommandType,
    ExecType,
    OrdStatus,
    OrdType,
    ReportRecord,
    Side,
    TimeInForce,
)
from matchengine.exchange.matching_engine import MatchingEngine

PACKAGE = Path(codec.__file__).parents[1]
ORDER = CommandRecord(CommandType.NEW, 2, 4, 6, 32, 1, 7, 3, 1001, 9, -5, 10, Attributes(1, 2, -3, 4, 5, 6, 7, 8))
ANSWER = codec.pack_answer(ReportRecord(*range(1, 17)).pack(), 99)


def words(*numbers, size=8):
    return b"".join(number.to_bytes(size, "little", signed=True) for number in numbers)


def test_every_field_is_where_the_layout_says():
    attributes = b"T\1\2\0" + words(-3, size=4) + words(4, 5, 6, 7, 8)
    command = b"D\2\x64\x20" + words(1, 7, 3, size=4) + words(1001, 9, -5, 10)
    assert codec.pack_batch(ORDER.pack()) == b"\1\1\0\0\2\0\0\0" + attributes + command
    report = b"\1\2\3\4" + words(5, 6, 7, size=4) + words(*range(8, 17))
    assert b"\1\1\0\0\1\0\0\0" + words(99) + report == ANSWER


def test_what_is_packed_is_unpacked():
    commands = [ORDER, CommandRecord(CommandType.CANCEL, account=7, orig_cl_ord_id=2**64 - 1), ORDER]
    assert codec.unpack_batch(codec.pack_batch(b"".join(each.pack() for each in commands))) == commands
    assert list(codec.unpack_answer(ANSWER)) == [ReportRecord(*range(1, 17))]
    assert codec.answer_header(ANSWER).exchange_time == 99


def test_the_exchange_means_the_same_by_each_name():
    engine = MatchingEngine()
    assert codec.unpack_listed(engine.execute(codec.pack_definition(codec.Definition(b"A", 2, 0, 1, 1)), 0)) == (1, 0)
    limit = {"ord_type": OrdType.LIMIT, "time_in_force": TimeInForce.GTC, "instrument": 1}
    sell = CommandRecord(CommandType.NEW, Side.SELL, **limit, account=5, cl_ord_id=50, price=100, quantity=3)
    buy = CommandRecord(CommandType.NEW, Side.BUY, **limit, account=6, cl_ord_id=60, price=101, quantity=10)
    *_, taker, _ = codec.unpack_answer(engine.execute(codec.pack_batch(sell.pack() + buy.pack()), 0))
    order = {"command": 1, "instrument": 1, "account": 6, "order_id": 2, "cl_ord_id": 60, "price": 101}
    fill = {"trade_id": 1, "last_px": 100, "last_qty": 3, "leaves_qty": 7, "cum_qty": 3}
    assert taker == ReportRecord(ExecType.TRADE, OrdStatus.PARTIALLY_FILLED, Side.BUY, **order, **fill)


@pytest.mark.parametrize(
    ("record", "message"),
    [
        (CommandRecord(68, ord_type=16), "ord_type: 16 is not a whole number from 0 to 15"),
        (CommandRecord(68, ord_type=-1), "ord_type: -1 is not"),
        (CommandRecord(68, time_in_force=16), "time_in_force: 16 is not"),
        (CommandRecord(68, ord_type="limit"), "ord_type: 'limit' is not"),
        (CommandRecord(68, account=2**32), "account: 4294967296 is not a whole number from 0 to 4294967295"),
        (CommandRecord(68, price=99.5), "price: 99.5 is not"),
        (CommandRecord(68, attributes=Attributes(oco_leg=-1)), "oco_leg: -1 is not"),
        (ReportRecord(48, 48, cum_qty=2**63), "cum_qty: 9223372036854775808 is not"),
    ],
)
def test_a_value_that_does_not_fit_is_named(record, message):
    with pytest.raises(ValueError, match=message):
        record.pack()


@pytest.mark.parametrize(
    ("function", "data", "message"),
    [
        (codec.pack_batch, bytes(49), "49 bytes are not whole commands"),
        (codec.unpack_batch, b"\1", "1 bytes are fewer than the 8"),
        (codec.unpack_batch, b"\2\1" + bytes(6), "version 2, kind 1 is not"),
        (codec.unpack_batch, codec.pack_batch(bytes(48))[:-1], "55 bytes do not hold 1 commands"),
        (codec.unpack_batch, codec.pack_batch(bytes(48)) + b"\0", "57 bytes do not hold 1 commands"),
        (codec.unpack_answer, ANSWER[:15], "15 bytes are too few"),
        (codec.unpack_answer, b"\1\2" + ANSWER[2:], "version 1, kind 2 is not"),
        (codec.unpack_answer, ANSWER[:-1], "103 bytes do not hold 1 reports"),
        (codec.unpack_reports, bytes(87), "87 bytes are not whole reports"),
    ],
)
def test_malformed_bytes_are_refused(function, data, message):
    with pytest.raises(ValueError, match=message):
        function(data)


@pytest.mark.ci
def test_only_codecs_and_engines_use_the_layout_of_records():
    records = {"BATCH_HEADER", "ANSWER_HEADER", "COMMAND", "TERMS", "REPORT"}
    users = {
        path.relative_to(PACKAGE).as_posix()
        for path in PACKAGE.rglob("*.py")
        if "layout" in (source := path.read_text())
        and not re.search("reference/|kernel/", str(path.relative_to(PACKAGE)))
        for node in ast.walk(ast.parse(source))
        if (isinstance(node, ast.ImportFrom) and records & {alias.name for alias in node.names})
        or (isinstance(node, ast.Attribute) and ast.unparse(node).removeprefix("layout.") in records)
    }
    assert users == {
        "exchange/codec.py",
        "exchange/full_reports.py",
        "exchange/matching_engine.py",
        "venue/decoder/plain_loops.py",
        "venue/decoder/reports.py",
    }
