"""Order flow from recordings and CSV files, and the commands that it becomes."""

import lzma
from decimal import Decimal

import pyarrow as pa
import pytest
from pyarrow import csv

from matchengine import data
from matchengine.readers.recordings.flash import HEADER, MAGIC, RECORD, VERSION
from matchengine.v1 import exchange_pb2 as pb

CSV = """action,cl_ord_id,side,price,quantity,time_in_force
new,1,buy,10.25,5,gtc
new,2,sell,10.5,7,
reduce,2,,,3,
replace,1,,10.30,6,
new,3,sell,,2,
cancel,1,,,,
"""


@pytest.fixture
def write(tmp_path):
    def write(text):
        path = tmp_path / "orders.csv"
        path.write_text(text)
        return path

    return write


def test_a_flash_recording_becomes_rows(tmp_path):
    records = [(0, 0, 0, 10, 1, 100), (0, 1, 1, 4, 2, 99), (2, 0, 0, 8, 1, 101), (1, 0, 0, 0, 1, 0)]
    body = b"".join(
        RECORD.pack(kind, side, ioc, 0, quantity, seq, order_id, price, 0)
        for seq, (kind, side, ioc, quantity, order_id, price) in enumerate(records)
    )
    path = tmp_path / "some.bin"
    path.write_bytes(HEADER.pack(MAGIC, VERSION, len(records)) + body)
    assert [tuple(row.values()) for row in data.order_flow(path).to_pylist()] == [
        ("new", 2, "buy", 100, 10, "gtc", 0, 0, False, False),
        ("new", 3, "sell", 99, 4, "ioc", 1, 0, False, False),
        ("replace", 2, None, 101, 8, None, 2, 0, True, True),
        ("cancel", 2, None, None, None, None, 3, 0, False, False),
    ]


def test_a_day_of_lobster_becomes_rows(tmp_path):
    (tmp_path / "commands.csv").write_text(
        "seq,time,command,order_id,side,price,qty,origin\n1,34200.1,NEW,11,B,1000500,50,data\n"
    )
    (tmp_path / "trades.csv").write_text("seq,taker_id,maker_id,price,qty\n")
    (tmp_path / "book.csv").write_text("seq,ask_price_1,ask_qty_1,bid_price_1,bid_qty_1\n")
    (row,) = data.order_flow(tmp_path).to_pylist()
    assert tuple(row.values()) == (
        "new",
        12,
        "buy",
        Decimal("100.0500"),
        50,
        "gtc",
        34200_100_000_000,
        1,
        0,
        False,
        False,
    )


def test_a_table_can_be_written_and_read_again(write, tmp_path):
    flow = data.order_flow(write(CSV))
    assert flow["price"].to_pylist() == [Decimal("10.25"), Decimal("10.50"), None, Decimal("10.30"), None, None]
    csv.write_csv(flow, tmp_path / "again.csv")
    assert data.order_flow(tmp_path / "again.csv").equals(flow)


def with_column(name, value):
    header, *rows = CSV.splitlines()
    return "\n".join([f"{header},{name}", *(f"{row},{value}" for row in rows)])


SAVED = {
    "capitals": CSV.upper(),
    "names as words": CSV.replace("cl_ord_id", "ClOrdID").replace("time_in_force", "Time In Force"),
    "semicolons": CSV.replace(",", ";"),
    "decimal commas": CSV.replace(",", ";").replace(".", ","),
    "tabs": CSV.replace(",", "\t"),
    "bars and spaces": CSV.replace(",", " | "),
    "quotes": '"' + CSV.strip().replace(",", '"; "').replace("\n", '"\n"') + '"',
    "empty rows": CSV.replace("\n", "\r\n,,,,,\r \n\n"),
    "titles": f'sep=,\n"Orders" of 24 December; draft,,\n\n{CSV}',
    "exponents": CSV.replace("10.25", "1025e-2").replace(",5,", ",.5E+01,"),
    "an empty last column": CSV.replace("\n", ",\n"),
    "rows numbered by pandas": "\n".join(f"{number or ''},{row}" for number, row in enumerate(CSV.splitlines())),
    "a remark": with_column("Note", '"twö\nlines, 1"'),
    "a time in any form": with_column("time", "half past nine"),
    "an unknown column without values": with_column("stop_price", ""),
    "columns in another order": "\n".join(",".join(row.split(",")[::-1]) for row in CSV.splitlines()),
}


@pytest.mark.parametrize("form", SAVED)
def test_a_file_as_people_save_it_gives_the_same_table(write, form):
    assert data.order_flow(write(SAVED[form])).equals(data.order_flow(write(CSV)))


def test_the_name_does_not_matter(write, tmp_path):
    (tmp_path / "ORDERS.bin").write_bytes(lzma.compress(CSV.encode("utf-16")))
    assert data.order_flow(tmp_path / "ORDERS.bin").equals(data.order_flow(write(CSV)))


def test_the_types_of_the_columns(write):
    types = [pa.string(), pa.uint64(), pa.string(), pa.decimal128(38, 2), pa.decimal128(38, 5), pa.string()]
    flow = data.order_flow(write("action,cl_ord_id,side,price,quantity\nnew,01,buy,10.25,1e-05"))
    assert flow.schema.types == [*types, pa.bool_(), pa.bool_()]
    assert tuple(flow.to_pylist()[0].values())[:6] == ("new", 1, "buy", Decimal("10.25"), Decimal("0.00001"), None)
    assert data.order_flow(write(CSV.splitlines()[0]))["cl_ord_id"].type == pa.uint64()


def test_a_missing_table_is_an_error_of_the_system(tmp_path):
    with pytest.raises(FileNotFoundError):
        data.order_flow(tmp_path / "orders.csv")


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "line 1: there is no column action"),
        ("Title\n" + CSV.replace("price", "px"), "line 2: there is no column price in 'action,cl_ord_id,side,px,"),
        (CSV.replace(",", ":"), "with commas, semicolons or tabs between them"),
        ("cancel,9,,,,\n" + CSV, "line 1: there is no column action"),
        (with_column("Price", 11), "line 1: the header has the column Price twice"),
        (with_column("peg_offset", 120), "line 2: the column peg_offset is not supported, and its value '120'"),
        ("action,cl_ord_id,side,price,quantity,amount\nnew,1,buy,10,,120\n", "line 2: an order by amount never rests"),
        (with_column("amount", 120), "line 2: a new order needs a side, buy or sell, and a quantity or else an amount"),
        (with_column("take_profit", 120), "line 2: take_profit '120' is not one of true, false"),
        (with_column("trail", "2%"), "line 5: a replace cannot change trail"),
        (with_column("lose_place", "false"), "line 5: lose_place must be true, because a replace sets the open"),
        (with_column("Trigger", 120), "line 2: the column Trigger is not supported"),
        (with_column("", 120), "line 2: the column number 7 is not supported"),
        (with_column("note", '"open'), "line 3: ',' expected after"),
        (CSV.replace("cancel,1", "cancel,"), "line 7: cl_ord_id '' is not a number, or a text"),
        (CSV.replace("new,3", "new,1.23457E+11"), "line 6: cl_ord_id '1.23457E+11' is a number that may have been"),
        (
            CSV.replace("cancel,1", "\ndelete,1"),
            "line 8: action 'delete' is not one of cancel, clear, new, reduce, replace",
        ),
        (CSV.replace("1,buy", "1,long"), "line 2: side 'long' is not one of buy, sell"),
        (CSV.replace("1,buy", "1,"), "line 2: a new order needs a side"),
        (CSV.replace("10.25", ""), "line 2: without a price this is a market order, which cannot be gtc"),
        (CSV.replace(",,,3,", ",,,,"), "line 4: a reduce needs the quantity"),
        (CSV.replace("10.30,6,", "10.30,6,ioc"), "line 5: a replace cannot make an order ioc"),
        (CSV.replace("10.25", "nan"), "line 2: price 'nan' is not a number"),
        (CSV.replace("10.25", "1e999"), "line 2: price '1e999' has more than 20 digits"),
        (CSV.replace("10.25", "1e-19"), "line 2: price '1e-19' has more than 20 digits before the point or 18 after"),
        (CSV.replace("10.25", '"1,234"'), "line 2: price '1,234' is not a number such as 1234.5"),
        (CSV.replace("10.30,6", "10,30,"), "line 5: 7 cells instead of 6"),
        (CSV[:-3], "line 7: 4 cells instead of 6"),
        (SAVED["semicolons"].replace("10.25", "1,234"), "line 2: price '1,234' is ambiguous"),
        (SAVED["decimal commas"].replace(";7;", ";7.000;"), "line 3: quantity '7.000' is ambiguous"),
    ],
    ids=lambda text: text[-30:],
)
def test_a_wrong_file_is_named_with_its_line_and_fault(write, text, complaint):
    with pytest.raises(ValueError, match=r"orders\.csv: line") as caught:
        data.order_flow(write(text))
    assert complaint in str(caught.value)


def test_a_column_is_left_out_by_name_unless_it_is_needed(write):
    assert data.order_flow(write(with_column("Desk", 4)), ignore=["desk", "price"]).equals(data.order_flow(write(CSV)))


def test_a_column_that_is_not_known_is_left_out_with_a_warning(write):
    clean = data.order_flow(write(CSV))
    with pytest.warns(UserWarning, match="the column Desk is not known") as told:
        assert data.order_flow(write(with_column("Desk", 4))).equals(clean)
    assert len(told) == 1
    with pytest.warns(UserWarning, match="orders: the column desk is not known"):
        assert sent(clean.append_column("desk", [["x"] * len(clean)])) == sent(clean)


class Client(list):
    """Keeps the commands that it is to send."""

    def send(self, commands):
        self.extend(commands)
        return []


def sent(flow):
    client = Client()
    data.send_orders(client, flow, "ACME", account=7)
    return client


def test_ids_may_be_texts(write):
    new, second, reduce, replace, _, cancel = sent(data.order_flow(write(CSV.replace(",1,", ",A-17,"))))
    assert (new.new_order.text_id, second.new_order.text_id, reduce.reduce.orig_text_id) == ("A-17", "2", "2")
    assert replace.replace.orig_text_id == cancel.cancel.orig_text_id == "A-17"


@pytest.mark.parametrize(("name", "same", "other"), [("Symbol", "ACME", "OTHER"), ("account", 7, 8)])
def test_a_row_never_goes_to_another_symbol_or_account(write, name, same, other):
    assert sent(data.order_flow(write(with_column(name, same)))) == sent(data.order_flow(write(CSV)))
    with pytest.raises(ValueError, match=f"a row has the {name.lower()} {other!r}, but they are sent with {same!r}"):
        sent(data.order_flow(write(with_column(name, other))))


@pytest.mark.parametrize(
    ("name", "value", "complaint"),
    [
        ("display_quantity", 1, "the column display_quantity is not supported"),
        ("Symbol", "OTHER", "the column Symbol is not supported"),
        ("time_in_force", "gtc", "a market order, which cannot be gtc"),
        ("time_in_force", "fok", "time_in_force 'fok' is not one of"),
        ("quantity_is_leaves", False, "quantity_is_leaves must be true"),
        ("action", "CANCEL", "action 'CANCEL' is not one of"),
    ],
)
def test_a_table_of_a_program_is_checked_before_anything_is_sent(write, name, value, complaint):
    columns = data.order_flow(write(CSV)).to_pydict()
    client = Client()
    with pytest.raises(ValueError, match=complaint):
        data.send_orders(client, pa.table({**columns, "time": range(6), name: [value] * 6}), "ACME")
    assert not client


def test_attributes_are_sent_and_survive_a_round_trip(write, tmp_path):
    flow = data.order_flow(
        write("""action,cl_ord_id,side,price,quantity,time_in_force,stop_price,take_profit,trail,activation_price,amount
new,1,sell,,5,,11,TRUE,,,
new,2,sell,9,5,day,,false,1.5%,12,
new,3,buy,,,,,,,,99.5
new,4,buy,,5,opening,,,,,
replace,1,,,,,12,,,,
""")
    )
    *news, replace = sent(flow)
    profit, trailing, spending, opening = (each.new_order for each in news)
    assert (profit.ord_type, profit.time_in_force) == (pb.ORD_TYPE_STOP, pb.TIME_IN_FORCE_GTC)
    assert (profit.stop_price, profit.take_profit, trailing.take_profit) == ("11", True, False)
    assert (trailing.ord_type, trailing.trail, trailing.activation_price) == (pb.ORD_TYPE_STOP_LIMIT, "1.5%", "12")
    assert (spending.quantity, spending.amount, spending.time_in_force) == ("", "99.5", pb.TIME_IN_FORCE_IOC)
    assert (opening.ord_type, opening.time_in_force) == (pb.ORD_TYPE_MARKET, pb.TIME_IN_FORCE_AT_THE_OPENING)
    assert replace.replace.stop_price == "12"
    csv.write_csv(flow, tmp_path / "again.csv")
    assert data.order_flow(tmp_path / "again.csv").equals(flow)


def test_rows_become_commands(write):
    new, _, reduce, replace, market, cancel = sent(data.order_flow(write(CSV)))
    assert (new.account, new.new_order.price, new.new_order.quantity) == (7, "10.25", "5")
    assert (new.new_order.side, new.new_order.time_in_force) == (pb.SIDE_BUY, pb.TIME_IN_FORCE_GTC)
    assert (reduce.symbol, reduce.reduce.orig_cl_ord_id, reduce.reduce.quantity) == ("ACME", 2, "3")
    assert (replace.replace.price, replace.replace.quantity, replace.replace.lose_place) == ("10.30", "6", True)
    assert (market.new_order.ord_type, market.new_order.time_in_force) == (pb.ORD_TYPE_MARKET, pb.TIME_IN_FORCE_IOC)
    assert cancel.cancel.orig_cl_ord_id == 1
