"""Databento's own package reads the DBN files that the tests write, and would write the same bytes."""

import io
from datetime import date

import pytest

from dbn_files import (
    CANDLE,
    HEARTBEAT,
    MIDNIGHT_NS,
    MIXED_SCHEMAS,
    OTHERS,
    SNAPSHOT,
    STATUS,
    SYMBOL_MAPPING,
    TRADE,
    TRADES_SCHEMA,
    VERSIONS,
    Mbo,
    mbo,
    records_of_csv,
    write_dbn,
)
from matchengine import data

vendor = pytest.importorskip(
    "databento_dbn",
    reason="the package databento-dbn is not installed: tests/install.sh clients does it on Python 3.14",
)

SYMBOLS = {"ESH4": 7, "ESM4": 8}
ORDERS = [
    mbo("R N - 0 0", flags=SNAPSHOT),
    mbo("A B 4799.25 5 1", ts_recv=MIDNIGHT_NS + 2, ts_event=MIDNIGHT_NS + 1, sequence=3, channel_id=4, ts_in_delta=-6),
    mbo(f"A A 0.000000001 {2**32 - 1} {2**64 - 1}", instrument_id=8, publisher_id=2),
    mbo("C B 4799.25 2 1"),
]


@pytest.fixture(params=VERSIONS)
def version(request):
    return request.param


def decoded(path):
    """The metadata, followed by the records."""
    compression = vendor.Compression.ZSTD if path.suffix == ".zst" else vendor.Compression.NONE
    decoder = vendor.DBNDecoder(upgrade_policy=vendor.VersionUpgradePolicy.AS_IS, compression=compression)
    found = decoder.write_and_decode(path.read_bytes())
    assert not decoder.buffer()
    return found


def as_ours(record):
    fields = {name: getattr(record, name) for name in Mbo._fields}
    return Mbo(**fields | {"action": str(record.action), "side": str(record.side)})


def exported(path):
    """The vendor's CSV of a plain file."""
    output = io.BytesIO()
    with vendor.Transcoder(output, vendor.Encoding.CSV, vendor.Compression.NONE) as transcoder:
        transcoder.write(path.read_bytes())
    return output.getvalue().decode()


def test_the_tests_write_every_version():
    assert [*VERSIONS] == [*range(1, vendor.DBN_VERSION + 1)]


@pytest.mark.parametrize("has_ts_out", [False, True])
@pytest.mark.parametrize(("name", "frame_bytes"), [("a.dbn", 0), ("a.dbn.zst", 0), ("a.dbn.zst", 100)])
def test_the_orders_and_the_metadata_are_read_alike(tmp_path, version, name, frame_bytes, has_ts_out):
    options = {"version": version, "symbols": SYMBOLS, "has_ts_out": has_ts_out, "frame_bytes": frame_bytes}
    metadata, *records = decoded(write_dbn(tmp_path / name, ORDERS, **options))
    assert [*map(as_ours, records)] == ORDERS
    assert (metadata.version, metadata.schema, metadata.ts_out) == (version, vendor.Schema.MBO, has_ts_out)
    day = {"start_date": date(2023, 12, 25), "end_date": date(2023, 12, 26)}
    assert metadata.mappings == {symbol: [day | {"symbol": str(number)}] for symbol, number in SYMBOLS.items()}


def test_records_of_other_types_are_read_alike(tmp_path, version):
    others = [TRADE, STATUS, SYMBOL_MAPPING, HEARTBEAT, CANDLE]
    path = write_dbn(tmp_path / "a.dbn", others, version=version, schema=MIXED_SCHEMAS)
    metadata, trade, status, mapping, heartbeat, candle = decoded(path)
    assert metadata.schema is None
    assert (trade.pretty_price, trade.size, status.is_trading) == (10, 3, True)
    assert (mapping.stype_out_symbol, mapping.start_ts) == ("ESH4", MIDNIGHT_NS)
    assert (heartbeat.msg, candle.volume) == ("Heartbeat", 40)


@pytest.mark.parametrize("schema", [TRADES_SCHEMA, MIXED_SCHEMAS])
def test_the_vendor_writes_the_same_bytes(tmp_path, version, schema):
    path = write_dbn(tmp_path / "a.dbn", [*OTHERS, *ORDERS], version=version, schema=schema, symbols=SYMBOLS)
    assert b"".join(map(bytes, decoded(path))) == path.read_bytes()


def test_the_vendors_csv_gives_the_records_again(tmp_path, version):
    path = write_dbn(tmp_path / "a.dbn", ORDERS, version=version, symbols=SYMBOLS)
    assert [*records_of_csv(exported(path).splitlines())] == ORDERS


def test_the_vendors_csv_gives_the_table_of_the_binary_file(tmp_path, version):
    orders = [each for each in ORDERS if each.instrument_id == 7]
    path = write_dbn(tmp_path / "a.dbn", orders, version=version)
    (tmp_path / "a.csv").write_text(exported(path))
    table = data.order_flow(path)
    assert table["action"].to_pylist() == ["clear", "new", "reduce"]
    assert table == data.order_flow(tmp_path / "a.csv")
