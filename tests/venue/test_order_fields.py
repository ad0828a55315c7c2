"""Each field of a new order reaches every place that shows orders.  A contract refuses the field, or keeps it.

A new field of ``NewOrder`` needs a row in ``FIELDS``, and one in ``KEPT_IN_CONTRACTS`` or ``REFUSED_IN_CONTRACTS``.
CONTRIBUTING.md lists the files that it has to pass.
"""

import asyncio
import csv
import io
import json
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from command_line import run_here
from matchengine import data
from matchengine.data.archive import ArchiveSettings, archive
from matchengine.exchange.client_ids import number_of
from matchengine.export.kafka_records import KafkaRecords
from matchengine.export.rows import EXPORTED_COLUMNS, accepted_slices
from matchengine.readers.recordings.order_file import command_of
from matchengine.sync import ExchangeClient
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb

SYMBOL = "BTCUSDT"
START = datetime(2030, 1, 1, tzinfo=UTC)
EXPIRY_NS = (int(START.timestamp()) + 3600) * 10**9
#: The cl_ord_id and the text_id of two open orders that others name as their partners.
PARTNER = 7001
PARTNER_TEXT = "first-leg"

# The book is 99 to 101, and the last price is 100.  None of these orders trades, except MARKET.
LIMIT = {"side": "buy", "ord_type": "limit", "time_in_force": "gtc", "price": "90.25", "quantity": "0.5"}
STOP = {"side": "sell", "ord_type": "stop", "time_in_force": "gtc", "quantity": "0.5"}
MARKET = {"side": "buy", "ord_type": "market", "time_in_force": "ioc"}
FLOATING = LIMIT | {"peg": "midpoint", "floating": True}

#: The CSV file that ``data.order_flow`` and ``matchengine replay`` read.  The fixture ``shown`` names the other places.
ORDER_FILE = "order file"
#: Why a place lacks a field.
NO_ATTRIBUTES = {"Kafka": "a record is a fill, with the order's ids and quantities but without its attributes"}
NO_COLUMN = {ORDER_FILE: "it has no such column, and refuses one"}
NOT_OPEN = dict.fromkeys(("open order", "report of the open order"), "this order cannot rest")
IN_REPORT = {"open order": "only its last_report has this field"}
BY_ORDER_ID = {"open order": "it has partner_order_id, which is the exchange's id"}
#: It has one column for both kinds of client ids.
ONE_ID = {"printed CSV": "client_id"}


@dataclass
class Row:
    """An order that has the field, and what the places show of it.

    They show the value that was sent under the field's name, unless ``shown`` has another name and value, or ``names``
    another name for one place.  ``lacking`` has the places without it, each with the reason.
    """

    order: dict
    shown: tuple | None = None
    names: dict = field(default_factory=dict)
    lacking: dict = field(default_factory=dict)


FIELDS = {
    "cl_ord_id": Row(LIMIT | {"cl_ord_id": 4711}, names=ONE_ID),
    "text_id": Row(LIMIT | {"text_id": "my-order"}, names=ONE_ID | {ORDER_FILE: "cl_ord_id"}),
    "symbol": Row(LIMIT | {"symbol": SYMBOL}),
    "side": Row(LIMIT | {"side": "sell", "price": "110"}),
    "ord_type": Row(LIMIT, lacking=NO_ATTRIBUTES | IN_REPORT | {ORDER_FILE: "the type follows from the prices"}),
    "time_in_force": Row(LIMIT | {"time_in_force": "day"}, lacking=NO_ATTRIBUTES),
    "price": Row(LIMIT),
    "quantity": Row(LIMIT, shown=("order_qty", "0.5"), names={"open order": "leaves_qty"}),
    "stop_price": Row(STOP | {"stop_price": "80.75"}, lacking=NO_ATTRIBUTES),
    "display_quantity": Row(LIMIT | {"display_quantity": "0.125"}, lacking=NO_ATTRIBUTES | NO_COLUMN),
    "min_quantity": Row(
        MARKET | {"quantity": "0.5", "min_quantity": "0.25"}, lacking=NO_ATTRIBUTES | NO_COLUMN | NOT_OPEN
    ),
    "expire_time": Row(LIMIT | {"time_in_force": "gtd", "expire_time": EXPIRY_NS}, lacking=NO_ATTRIBUTES | NO_COLUMN),
    "post_only": Row(LIMIT | {"post_only": True}, lacking=NO_ATTRIBUTES | NO_COLUMN | IN_REPORT),
    "self_trade": Row(STOP | {"stop_price": "80", "self_trade": "cancel_both"}, lacking=NO_ATTRIBUTES | NO_COLUMN),
    "partner": Row(STOP | {"stop_price": "80", "partner": PARTNER}, lacking=NO_ATTRIBUTES | NO_COLUMN | BY_ORDER_ID),
    "partner_text_id": Row(
        STOP | {"stop_price": "80", "partner_text_id": PARTNER_TEXT},
        shown=("partner", number_of(PARTNER_TEXT)),
        lacking=NO_ATTRIBUTES | NO_COLUMN | BY_ORDER_ID,
    ),
    "trail": Row(STOP | {"trail": "15.25%"}, lacking=NO_ATTRIBUTES),
    "peg": Row(FLOATING, lacking=NO_ATTRIBUTES | NO_COLUMN),
    "peg_offset": Row(FLOATING | {"peg": "market", "peg_offset": "-0.25"}, lacking=NO_ATTRIBUTES | NO_COLUMN),
    "floating": Row(FLOATING, lacking=NO_ATTRIBUTES | NO_COLUMN | IN_REPORT),
    "take_profit": Row(STOP | {"stop_price": "120", "take_profit": True}, lacking=NO_ATTRIBUTES),
    "activation_price": Row(STOP | {"trail": "5", "activation_price": "130.25"}, lacking=NO_ATTRIBUTES),
    # A report has the quantity that the amount has bought, and says only that there was one.
    "amount": Row(MARKET | {"amount": "50.5"}, shown=("by_amount", True), lacking=NO_ATTRIBUTES | NOT_OPEN),
}


def test_every_field_of_a_new_order_has_a_row():
    assert set(FIELDS) == set(pb.NewOrder.DESCRIPTOR.fields_by_name)


# --- values in one spelling ----------------------------------------------------------------


def words_of(enum):
    """The numbers of an enum of the protocol, by the words that tables have for them."""
    prefix = enum.values[0].name.rpartition("_")[0] + "_"
    return {value.name.removeprefix(prefix).lower(): value.number for value in enum.values}


def new_order(fields):
    order = pb.NewOrder(symbol=SYMBOL)
    for name, value in fields.items():
        enum = order.DESCRIPTOR.fields_by_name[name].enum_type
        setattr(order, name, words_of(enum)[value] if enum else value)
    return order


def cells_of(message):
    """The fields of a message that are set, with words for enums."""
    cells = {}
    for described, value in message.ListFields():
        if described.enum_type:
            words = {number: word for word, number in words_of(described.enum_type).items()}
            cells[described.name] = words[value]
        else:
            cells[described.name] = value
    return cells


def rows_of(table):
    """With times in nanoseconds."""
    columns = [each.cast(pa.int64()) if pa.types.is_timestamp(each.type) else each for each in table.columns]
    return pa.table(columns, names=table.column_names).to_pylist()


def plain(value):
    """Numbers are equal whatever their type and decimal places, and flags whatever their case."""
    text = str(value).lower()
    return Decimal(text) if text.removeprefix("-").replace(".", "").isdigit() else text


# --- the places ----------------------------------------------------------------------------


class Shown(NamedTuple):
    """The id of each field's order, and the rows of each place."""

    order_ids: dict
    rows: dict


@pytest.fixture(scope="module")
def shown(tmp_path_factory):
    with Venue(clock_start=START) as venue, ExchangeClient(venue.address, full=True) as client:
        reader = venue.reader("alice")
        venue.move_price(SYMBOL, 100)
        venue.set_book(SYMBOL, bids=[(99, 5)], asks=[(101, 5)])
        responses = send_orders(client)
        order_ids = {name: report.order_id for name, report in responses.items()}
        rows = {
            "response": [cells_of(report) for report in responses.values()],
            "open order": [cells_of(order) for order in reader.open_orders()],
            "report of the open order": [cells_of(order.last_report) for order in reader.open_orders()],
            "past report": [cells_of(report) for report in reader.past_reports().reports],
            "frame of orders": rows_of(data.orders(reader)),
            "frame of executions": rows_of(data.executions(reader, all_reports=True)),
            "printed CSV": printed_rows(venue),
            **archived_rows(venue, tmp_path_factory.mktemp("archives")),
            "PostgreSQL": postgres_rows(reader),
        }
        # Kafka has only fills.
        for name, row in FIELDS.items():
            if "Kafka" not in row.lacking:
                venue.fill(order_ids[name])
        rows["Kafka"] = kafka_rows(reader)
    return Shown(order_ids, rows)


def send_orders(client):
    """The first report about each field's order."""
    for client_id in ({"cl_ord_id": PARTNER}, {"text_id": PARTNER_TEXT}):
        partner = LIMIT | {"side": "sell", "price": "150"} | client_id
        client.send([pb.Command(account=1, new_order=new_order(partner))])
    responses = {}
    for number, (name, row) in enumerate(FIELDS.items(), 1):
        client_id = {} if "text_id" in row.order else {"cl_ord_id": number}
        first, *_ = client.send([pb.Command(account=1, new_order=new_order(client_id | row.order))])
        assert not first.reason, name
        responses[name] = first
    return responses


def printed_rows(venue):
    done = run_here("executions", "--all", "--csv", "--addresses", venue.address)
    assert done.code == 0, done.err
    rows = list(csv.DictReader(io.StringIO(done.out)))
    for row in rows:
        # An apostrophe keeps a spreadsheet from rounding a long number.
        row["partner"] = row["partner"].removeprefix("'")
        if row["expire_time"]:
            row["expire_time"] = int(datetime.fromisoformat(row["expire_time"]).timestamp()) * 10**9
    return rows


def archived_rows(venue, directory):
    rows = {}
    for place, accounts in {"archive of the exchange": [], "archive of an account": [1]}.items():
        settings = ArchiveSettings(directory / place, [], accounts, once=True)
        asyncio.run(archive(venue.address, settings, lambda _: None))
        (file,) = settings.directory.glob("**/reports/**/*.parquet")
        rows[place] = rows_of(pq.ParquetFile(file).read(use_threads=False))
    return rows


def journal(reader):
    return list(reader.drop_copy(until=reader.depth(SYMBOL).index))


def postgres_rows(reader):
    """The cells that the exporter copies into the table ``orders``.  tests/export has a real server."""
    slices = [reports for entries in journal(reader) for reports in accepted_slices(entries)]
    columns = {
        each.name: [cell for rows in slices for cell in each.values(rows)] for each in EXPORTED_COLUMNS["orders"]
    }
    return [dict(zip(columns, cells, strict=True)) for cells in zip(*columns.values(), strict=True)]


def kafka_rows(reader):
    records = [record for entries in journal(reader) for record in KafkaRecords(entries, 1)]
    return [json.loads(value) for kind, _, value in records if kind == "executions"]


@pytest.mark.parametrize("name", FIELDS)
def test_a_field_is_shown_wherever_its_order_is(shown, name):
    row = FIELDS[name]
    column, value = row.shown or (name, row.order[name])
    others = {}
    for place, rows in shown.rows.items():
        first = next((cells for cells in rows if plain(cells.get("order_id")) == shown.order_ids[name]), {})
        found = first.get(row.names.get(place, column))
        if plain(found) != plain(value):
            others[place] = found
    assert others.keys() == row.lacking.keys() - {ORDER_FILE}, others


def order_file(directory, fields):
    """A file with one new order."""
    cells = {"action": "new", "cl_ord_id": 1, "side": "", "price": "", "quantity": ""} | fields
    texts = ["true" if value is True else str(value) for value in cells.values()]
    path = directory / "orders.csv"
    path.write_text(f"{','.join(cells)}\n{','.join(texts)}\n")
    return path


@pytest.mark.parametrize("name", [name for name, row in FIELDS.items() if ORDER_FILE not in row.lacking])
def test_a_field_in_a_file_of_orders_is_sent(tmp_path, name):
    row = FIELDS[name]
    fields = {column: value for column, value in row.order.items() if column not in ("ord_type", name)}
    fields[row.names.get(ORDER_FILE, name)] = row.order[name]
    (read,) = data.order_flow(order_file(tmp_path, fields)).to_pylist()
    sent = command_of(read, read.get("symbol", ""), 1).new_order
    assert plain(cells_of(sent).get(name)) == plain(row.order[name])


@pytest.mark.parametrize("name", [name for name, row in FIELDS.items() if ORDER_FILE in row.lacking])
def test_a_file_of_orders_with_a_field_that_it_lacks_is_refused(tmp_path, name):
    """If the column were ignored, another order would be sent than the file describes."""
    fields = {"side": "buy", "price": "1", "quantity": "1", name: FIELDS[name].order[name]}
    with pytest.raises(ValueError, match=f"column {name} "):
        data.order_flow(order_file(tmp_path, fields))


# --- contracts -----------------------------------------------------------------------------

CONTRACT = "BTCUSDT-PERP"
CONTRACT_VENUE = """
assets.USDT.decimals = 8
contracts.BTCUSDT = { tick = "0.01", lot = "0.001" }
accounts.alice = { number = 1, futures = "100000" }
"""
# The price goes from 100 to 110, and then to 90.  That triggers each stop, and none of these orders trades.
IN_BOOK = LIMIT | {"symbol": CONTRACT, "side": "sell", "price": "150.25"}
STOP_LIMIT = IN_BOOK | {"ord_type": "stop_limit", "stop_price": "95.25"}

#: The fields that say when a stop triggers.  The order that it enters is a limit order without them.
TRIGGER_FIELDS = {
    "ord_type": {"ord_type": "stop_limit"},
    "stop_price": {"stop_price": "94.75"},
    "take_profit": {"stop_price": "105", "take_profit": True},
    "trail": {"stop_price": "", "trail": "5.25%"},
    "activation_price": {"stop_price": "", "trail": "5", "activation_price": "105.25"},
}
#: For each field, what is added to IN_BOOK and to STOP_LIMIT.
KEPT_IN_CONTRACTS = TRIGGER_FIELDS | {
    "cl_ord_id": {"cl_ord_id": 4711},
    "text_id": {"cl_ord_id": 0, "text_id": "my-order"},
    "symbol": {"symbol": CONTRACT},
    "side": {"side": "sell"},
    "time_in_force": {"time_in_force": "gtd", "expire_time": EXPIRY_NS},
    "price": {"price": "151.75"},
    "quantity": {"quantity": "0.625"},
    "expire_time": {"time_in_force": "gtd", "expire_time": EXPIRY_NS},
    "post_only": {"post_only": True},
    "self_trade": {"self_trade": "cancel_both"},
}
REFUSED_IN_CONTRACTS = {
    "display_quantity": {"display_quantity": "0.125"},
    "min_quantity": {"min_quantity": "0.25"},
    "partner": {"partner": PARTNER},
    "partner_text_id": {"partner_text_id": PARTNER_TEXT},
    "peg": {"peg": "midpoint"},
    "peg_offset": {"peg_offset": "-0.25"},
    "floating": {"floating": True},
    "amount": {"quantity": "", "amount": "50.5"},
}


def test_every_field_is_either_kept_or_refused_in_a_contract():
    assert sorted([*KEPT_IN_CONTRACTS, *REFUSED_IN_CONTRACTS]) == sorted(FIELDS)


@pytest.fixture(scope="module")
def contract_venue():
    with Venue(CONTRACT_VENUE, clock_start=START) as venue, ExchangeClient(venue.address, full=True) as client:
        yield venue, client


@pytest.fixture
def contract(contract_venue):
    """The venue and its client, at the price 100 and without an order of the account."""
    venue, client = contract_venue
    client.send([pb.Command(account=1, cancel_all=pb.CancelAll())])
    venue.move_price(CONTRACT, 100)
    return venue, client


def response_to(client, fields):
    first, *_ = client.send([pb.Command(account=1, new_order=new_order({"cl_ord_id": 1} | fields))])
    return first


def assert_shown(name, response, venue):
    """The response, the account's only open order and its last report have the value that was sent."""
    row = FIELDS[name]
    column = row.shown[0] if row.shown else name
    (order,) = venue.reader("alice").open_orders()
    messages = {"response": response, "open order": order, "report of the open order": order.last_report}
    if name == "self_trade" and not order.stop_price:
        # As in spot, only the report of an order in the book has it.
        del messages["open order"]
    for where in messages.keys() - row.lacking.keys():
        found = cells_of(messages[where]).get(row.names.get(where, column))
        assert plain(found) == plain(KEPT_IN_CONTRACTS[name][name]), where


@pytest.mark.parametrize("name", REFUSED_IN_CONTRACTS)
def test_a_contract_refuses_a_field_that_it_lacks(contract, name):
    _, client = contract
    # An amount is a flag of the attributes, and a stop's flags are checked with its stop price.
    reason_of_stop = "INVALID_STOP_PRICE" if name == "amount" else "NOT_FOR_CONTRACTS"
    assert response_to(client, IN_BOOK | REFUSED_IN_CONTRACTS[name]).reason == "NOT_FOR_CONTRACTS"
    assert response_to(client, STOP_LIMIT | REFUSED_IN_CONTRACTS[name]).reason == reason_of_stop


@pytest.mark.parametrize("name", KEPT_IN_CONTRACTS)
def test_an_order_in_the_book_of_a_contract_shows_a_field_unless_only_stops_have_it(contract, name):
    venue, client = contract
    response = response_to(client, IN_BOOK | KEPT_IN_CONTRACTS[name])
    if name in TRIGGER_FIELDS:
        assert response.reason in ("NOT_FOR_CONTRACTS", "INVALID_STOP_PRICE")
    else:
        assert_shown(name, response, venue)


@pytest.mark.parametrize("name", KEPT_IN_CONTRACTS)
def test_a_stop_in_a_contract_shows_a_field_and_passes_it_on_when_it_triggers(contract, name):
    venue, client = contract
    response = response_to(client, STOP_LIMIT | KEPT_IN_CONTRACTS[name])
    assert_shown(name, response, venue)
    venue.move_price(CONTRACT, 110)
    venue.move_price(CONTRACT, 90)
    (entered,) = venue.reader("alice").open_orders()
    assert entered.last_report.futures.linked_order_id == response.order_id
    assert entered.last_report.ord_type == pb.ORD_TYPE_LIMIT
    if name not in TRIGGER_FIELDS:
        assert_shown(name, response, venue)
