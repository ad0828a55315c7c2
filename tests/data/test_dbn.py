"""Databento's binary files, and the choice of an instrument in both of its formats."""

import gzip
import struct
from compression import zstd

import numpy as np
import pytest

from dbn_files import HEARTBEAT, MIDNIGHT_NS, MIXED_SCHEMAS, OTHERS, TRADE, TRADES_SCHEMA, VERSIONS, Mbo, mbo, write_dbn
from matchengine import OrderBook, data
from matchengine.errors import InputError
from matchengine.readers import files

pytestmark = pytest.mark.filterwarnings("error")

ROWS = ("R N - 0 0", "A B 10.25 5 1", "A A 10.5 9 2", "F A 10.5 4 2", "C A 10.5 4 2", "T N 10.375 1 0", "M B 10 6 1")
SEQUENCES = (1, 2, 3, 4, 4, 5, 6)
DAY = [mbo(row, sequence=at, ts_recv=MIDNIGHT_NS + at) for row, at in zip(ROWS, SEQUENCES, strict=True)]


def write_csv(path, records, symbols={"ESH4": 7}):  # noqa: B006 - it is only read
    names = {number: symbol for symbol, number in symbols.items()}
    rows = [(*Mbo._fields, "symbol"), *((*record, names.get(record.instrument_id, "")) for record in records)]
    path.write_text("".join(",".join(map(str, row)) + "\n" for row in rows))
    return path


@pytest.fixture
def wanted(tmp_path):
    return data.order_flow(write_csv(tmp_path / "wanted.csv", DAY))


@pytest.fixture(params=[write_csv, write_dbn], ids=["csv", "dbn"])
def write(request, tmp_path):
    return lambda records, **options: request.param(tmp_path / "day", records, **options)


@pytest.mark.parametrize("has_ts_out", [False, True])
@pytest.mark.parametrize("name", ["day.dbn", "day.dbn.zst"])
@pytest.mark.parametrize("version", VERSIONS)
def test_each_version_gives_the_table_of_its_csv(tmp_path, wanted, version, name, has_ts_out):
    table = data.order_flow(write_dbn(tmp_path / name, DAY, version=version, has_ts_out=has_ts_out))
    assert table.equals(wanted)
    assert table["action"].to_pylist() == ["clear", "new", "new", "new", "replace"]
    assert OrderBook().replay(table).trades["price"].tolist() == [10.5]


@pytest.mark.parametrize("piece_bytes", [1, 2, 7, 57, 4096])
@pytest.mark.parametrize("version", VERSIONS)
def test_other_records_are_passed_over_wherever_a_piece_ends(tmp_path, monkeypatch, wanted, version, piece_bytes):
    monkeypatch.setattr(files, "PIECE_BYTES", piece_bytes)
    records = [each for record in DAY for each in (*OTHERS, record)]
    path = write_dbn(tmp_path / "live.dbn.zst", records, version=version, schema=MIXED_SCHEMAS, frame_bytes=100)
    assert data.order_flow(path).equals(wanted)


@pytest.mark.parametrize("compress", [bytes, zstd.compress, gzip.compress])
def test_files_that_were_joined_are_one(tmp_path, wanted, compress):
    parts = enumerate([DAY[:3], [], DAY[3:]], 1)
    contents = [compress(write_dbn(tmp_path / "part", part, version=version).read_bytes()) for version, part in parts]
    (tmp_path / "joined").write_bytes(b"".join(contents))
    assert data.order_flow(tmp_path / "joined").equals(wanted)


def test_the_largest_values_arrive(write):
    record = Mbo("A", "B", 2**63 - 2, 2**32 - 1, 2**62, ts_recv=2**63 - 1, ts_event=2**64 - 1, sequence=2**32 - 1)
    (row,) = data.order_flow(write([record])).to_pylist()
    found = (row["price"].scaleb(9), row["quantity"], row["cl_ord_id"], row["time"], row["message"])
    assert found == (2**63 - 2, 2**32 - 1, 2**62 + 1, 2**63 - 1, 2**32 - 1)


def test_a_file_without_records_gives_an_empty_table(write):
    assert len(data.order_flow(write([]))) == 0


@pytest.mark.parametrize(
    ("record", "cause"),
    [
        (mbo("X B 1 1 9"), "action 'X' is not one of A, C, M, R, T, F, N"),
        (mbo("A S 1 1 9"), "side 'S' is not one of B, A, N"),
        (mbo("A N 1 1 9"), "action A needs a price, and the side A or B"),
        (mbo("A B - 1 9"), "action A needs a price"),
        (mbo("A B -0.5 1 9"), "price -0.500000000 is not above 0"),
        (mbo("A B 1 0 9"), "action A needs a size above 0"),
        (mbo("A B 1 1 1"), "order 1 is added, but is open already"),
        (mbo(f"A B 1 1 {2**62 + 1}"), f"order_id '{2**62 + 1}' is not an integer from 0 to {2**62}"),
        (mbo(f"A B 1 1 {2**63}"), f"order_id '{2**63}' is not an integer from 0 to {2**62}"),
        (mbo("A B 1 1 9", ts_recv=2**64 - 1), f"ts_recv '{2**64 - 1}' is not a time from 1970 to 2262"),
        (mbo("A B 1 1 9", flags=192), "flags 192 mark a price level"),
        (mbo("A B 1 1 9", flags=132), "flags 132 have F_MAYBE_BAD_BOOK"),
        (mbo("A B 1 1 9", publisher_id=2), "instrument_id 7 of publisher_id 2 follows that of publisher_id 1"),
        (mbo("C B 1 1 9"), "action C changes order 9, which the file has not added"),
    ],
)
def test_both_formats_have_the_same_rules(tmp_path, record, cause):
    with pytest.raises(InputError, match=f"day.csv: line 9: {cause}"):
        data.order_flow(write_csv(tmp_path / "day.csv", [*DAY, record]))
    with pytest.raises(InputError, match=f"day.dbn: record 10: {cause}"):
        data.order_flow(write_dbn(tmp_path / "day.dbn", [HEARTBEAT, *DAY, HEARTBEAT, record]))


@pytest.mark.parametrize(
    ("damage", "complaint"),
    [
        (lambda data: data[:-1], "record 7: the file ends within it, so it is truncated"),
        (lambda data: data[:-54], "record 7: the file ends within it"),
        (lambda data: data[:6], "is truncated within its metadata"),
        (lambda data: data[:200], "is truncated within its metadata"),
        (lambda data: data + bytes(56), "record 8: its length of 0 bytes is below 16"),
        (lambda data: data[:-56] + b"\x0d" + data[-55:], "record 7: its length of 52 bytes is below 56"),
        (lambda data: b"DBN\x04" + data[4:], "version 4 of DBN is not from 1 to 3; convert"),
        (lambda data: data[:4] + struct.pack("<I", 2**32 - 1) + data[8:], "the size 4294967295 of its metadata"),
        (lambda data: zstd.compress(data)[:-9], "cannot be read"),
    ],
)
def test_a_damaged_file_is_refused(tmp_path, damage, complaint):
    path = write_dbn(tmp_path / "day.dbn", DAY)
    path.write_bytes(damage(path.read_bytes()))
    with pytest.raises(InputError, match=f"day.dbn: .*{complaint}"):
        data.order_flow(path)


def test_another_schema_is_refused(tmp_path):
    with pytest.raises(InputError, match="none of its 2 records has the rtype 160; only the schema mbo"):
        data.order_flow(write_dbn(tmp_path / "trades.dbn", [TRADE, TRADE], schema=TRADES_SCHEMA))


# --- several instruments ---------------------------------------------------------------------

SYMBOLS = {"ESH4": 7, "ESH4-ESM4": 8}
#: A spread, with a price that no book takes, and with more decimals than the other instrument.
SPREAD = mbo("A B -0.125 1 1", instrument_id=8)
MIXED = [SPREAD, *DAY[:4], SPREAD, mbo("R N - 0 0", instrument_id=9), *DAY[4:]]
LISTED = r"7 \('ESH4', 7 rows\), 8 \('ESH4-ESM4', 2 rows\), 9 \(1 row\)$"


@pytest.mark.parametrize("number", [7, np.uint32(7)])
def test_one_instrument_is_chosen(write, wanted, number):
    assert data.order_flow(write(MIXED), instrument_id=number).equals(wanted)


def test_several_instruments_are_listed(write):
    with pytest.raises(InputError, match=f"day: has several instruments, .* instrument_id= among {LISTED}"):
        data.order_flow(write(MIXED, symbols=SYMBOLS))
    with pytest.raises(InputError, match=f"day: has no instrument_id 0, but {LISTED}"):
        data.order_flow(write(MIXED, symbols=SYMBOLS), instrument_id=0)


@pytest.mark.parametrize("version", VERSIONS)
def test_each_version_has_the_symbols(tmp_path, version):
    with pytest.raises(InputError, match=LISTED):
        data.order_flow(write_dbn(tmp_path / "day", MIXED, version=version, symbols=SYMBOLS))


def test_a_long_list_is_cut(write):
    with pytest.raises(InputError, match=r"\(1 row\), and 30 more with no more rows than these$"):
        data.order_flow(write([mbo("R N - 0 0", instrument_id=number) for number in range(130)]))


@pytest.mark.parametrize("number", ["ESH4", 7.0, -1, 2**64])
def test_an_instrument_is_chosen_by_its_number(write, number):
    with pytest.raises(InputError, match=f"instrument_id {number!r} is not a whole number from 0"):
        data.order_flow(write(DAY), instrument_id=number)


def test_other_files_have_no_instrument_to_choose(tmp_path):
    (tmp_path / "orders.csv").write_text("action,cl_ord_id,side,price,quantity\n")
    for path in (tmp_path, tmp_path / "orders.csv"):
        with pytest.raises(InputError, match="is not one of Databento's files"):
            data.order_flow(path, instrument_id=7)
