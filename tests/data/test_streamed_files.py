"""Files are read piece by piece, and the shortcuts for speed change no result."""

import csv
import gzip
import io
import os
import random
import subprocess
import sys
import threading
import tracemalloc
from pathlib import Path

import pytest

from dbn_files import mbo, write_dbn
from matchengine import data
from matchengine.errors import InputError
from matchengine.readers import files, slow_progress, splitting, table_cells, table_text
from matchengine.readers.recordings.flash import HEADER as FLASH_HEADER
from matchengine.readers.recordings.flash import MAGIC, RECORD, VERSION
from matchengine.util import user_files

HEADER = "ts_recv,ts_event,instrument_id,action,side,price,size,order_id,sequence,symbol"


def adds(count, instrument_id=7, time="{}"):
    lines = (f"{time.format(at)},{at},{instrument_id},A,B,10.5,1,{at},{at},Zürich\n" for at in range(1, count + 1))
    return f"{HEADER}\n{''.join(lines)}"


@pytest.fixture
def read(tmp_path):
    def read(content, **options):
        (tmp_path / "mbo.csv").write_bytes(content if isinstance(content, bytes) else content.encode())
        return data.order_flow(tmp_path / "mbo.csv", **options)

    return read


# --- pieces ----------------------------------------------------------------------------------


@pytest.mark.parametrize("piece_bytes", [4, 5, 61])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_piece_may_end_anywhere(read, monkeypatch, encoding, line_end, piece_bytes):
    wanted = read(adds(5))
    monkeypatch.setattr(files, "PIECE_BYTES", piece_bytes)
    text = f"Orders\n\n{adds(5)}".replace(",Zürich", ',"Zü\nrich"', 1) + f"Orders\n{HEADER}\n"
    assert read(text.replace("\n", line_end).encode(encoding)).equals(wanted)
    with pytest.raises(InputError, match=r"mbo\.csv: line 12: 1 cells instead of 10$"):
        read(f"{text}1\n".replace("\n", line_end).encode(encoding))


def test_a_late_byte_of_another_encoding_has_its_line(read):
    with pytest.raises(InputError, match=r"mbo\.csv: line 5002: the byte 0xfc is not UTF-8"):
        read(adds(5000).encode() + b"\xfc\n")


def test_a_truncated_archive_is_refused_and_gives_no_shorter_day(read):
    with pytest.raises(InputError, match=r"mbo\.csv: cannot be read"):
        read(gzip.compress(adds(5000).encode())[:-30])


def test_no_format_has_the_limit_of_files_in_memory(read, tmp_path, monkeypatch):
    monkeypatch.setattr(user_files, "MAX_BYTES", 100)
    assert len(read(adds(10))) == 10
    assert len(read("action,cl_ord_id,side,price,quantity\n" + "new,1,buy,1,1\n" * 10)) == 10
    records = b"".join(RECORD.pack(0, 0, 0, 0, 1, at, at, 1, 0) for at in range(10))
    assert len(read(FLASH_HEADER.pack(MAGIC, VERSION, 10) + records)) == 10
    assert len(data.order_flow(write_dbn(tmp_path / "day", [mbo(f"A B 1 1 {at}") for at in range(10)]))) == 10


@pytest.mark.parametrize("form", ["csv", "dbn"])
def test_the_rows_of_other_instruments_take_no_memory(read, tmp_path, monkeypatch, form):
    read(adds(1))  # imports what it needs
    monkeypatch.setattr(files, "PIECE_BYTES", 4096)
    path = tmp_path / "day"
    if form == "csv":
        path.write_text(adds(1) + adds(1, 8).partition("\n")[2].replace("Zürich", "x" * 2000) * 2000, "utf-8")
    else:
        write_dbn(path, [mbo("A B 1 1 1"), *[mbo("A B 1 1 1", instrument_id=8)] * 40_000])
    tracemalloc.start()
    try:
        assert len(data.order_flow(path, instrument_id=7)) == 1
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < path.stat().st_size / 2


def test_an_endless_line_is_refused(read, monkeypatch):
    monkeypatch.setattr(table_text, "_MAX_LINE_CHARACTERS", 1000)
    with pytest.raises(InputError, match="is no table: a line has more than 1,000 characters"):
        read(adds(1) + "1" * 2000)


@pytest.mark.skipif(not hasattr(os, "mkfifo"), reason="needs named pipes")
def test_a_pipe_is_read_like_a_file(read, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    writer = threading.Thread(target=(tmp_path / "pipe").write_bytes, args=[gzip.compress(adds(3).encode())])
    writer.start()
    table = data.order_flow(tmp_path / "pipe")
    writer.join()
    assert table.equals(read(adds(3)))


# --- progress --------------------------------------------------------------------------------


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.mark.parametrize(
    ("stream", "delay_s", "is_shown"), [(Terminal, 0, True), (Terminal, 1e9, False), (io.StringIO, 0, False)]
)
def test_slow_reading_shows_its_progress_on_a_terminal(tmp_path, monkeypatch, stream, delay_s, is_shown):
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(slow_progress, "_DELAY_S", delay_s)
    monkeypatch.setattr(sys, "stderr", stderr := stream())
    data.order_flow(write_dbn(tmp_path / "[day].dbn", [mbo("A B 1 1 1")]))
    if is_shown:
        assert all(text in stderr.getvalue() for text in ("Reading [day].dbn", "100%", "Translating [day].dbn"))
    else:
        assert not stderr.getvalue()


# --- shortcuts -------------------------------------------------------------------------------


def rows_and_lines(reader):
    """Each row with its line.  An error is a row, because the search for a header continues behind it."""
    found = []
    while True:
        try:
            found.append(([*next(reader)], reader.line_num))
        except csv.Error as error:
            found.append((str(error), reader.line_num))
        except StopIteration:
            return found


@pytest.mark.skipif(splitting.Splitter is None, reason="needs the compiled modules")
@pytest.mark.parametrize("separator", ",\t ")
def test_the_compiled_splitter_gives_the_rows_of_the_csv_module(monkeypatch, separator):
    chance = random.Random(separator)
    parts = [*["1", "ab", '"c"', separator, separator, "\n"] * 4, '"', '""', " ", "\r", "\r\n", "\0", "\f", "ü"]
    texts = [["".join(chance.choices(parts, k=chance.randrange(25))) + end for end in ("\n", "")] for _ in range(3000)]
    texts += [["1\n", "€\n1"], ["", "1\n", ""], [f"1{separator}{'1' * (csv.field_size_limit() + 1)}\n1\n"]]
    compiled = [rows_and_lines(splitting.split(iter(blocks), separator)) for blocks in texts]
    monkeypatch.setattr(splitting, "Splitter", None)
    assert compiled == [rows_and_lines(splitting.split(iter(blocks), separator)) for blocks in texts]


def test_times_within_a_second_have_all_their_forms(read):
    fractions = ["1", "10000001", "100000002", "25", "3", "30000001"]
    lines = adds(len(fractions), time="1970-01-01T01:00:01.<{}>+01:00")
    for at, fraction in enumerate(fractions, 1):
        lines = lines.replace(f"<{at}>", fraction)
    assert read(lines)["time"].to_pylist() == [
        1_100_000_000,
        1_100_000_010,
        1_100_000_010,  # times never decrease
        1_250_000_000,
        1_300_000_000,
        1_300_000_010,
    ]


@pytest.mark.parametrize(
    ("first", "second", "complaint"),
    [
        ("1970-01-01T00:00:01.5Z", "1970-01-01T00:00:01.Z", "is not a time such as"),
        ("1970-01-01T00:00:01.5Z", "1970-01-01T00:00:01.5xZ", "is not a time such as"),
        ("1970-01-01T00:00:01.5Z", "1970-01-01T00:00:01.1234567891Z", "is not a time such as"),
        ("2262-04-11T23:47:16.8Z", "2262-04-11T23:47:16.9Z", "is not a time from 1970 to 2262"),
        (str(2**63 - 1), str(2**63), "is not a time from 1970 to 2262"),
        ("1", str(2**64 + 1), "is not a time from 1970 to 2262"),
    ],
)
def test_a_wrong_time_is_refused_behind_a_right_one(read, first, second, complaint):
    with pytest.raises(InputError, match=f"line 3: ts_recv '{second}' {complaint}"):
        read(adds(2, time="<{}>").replace("<1>", first).replace("<2>", second))


#: Runs pytest without the compiled modules of the readers.
WITH_PLAIN_READERS = """
import importlib.machinery as machinery, os, sys
import matchengine.readers as readers, pytest

for directory in (readers.__path__[0], os.path.join(readers.__path__[0], "recordings")):
    sys.path_importer_cache[directory] = machinery.FileFinder(directory, (machinery.SourceFileLoader, [".py"]))
from matchengine.readers import splitting, table_cells
from matchengine.readers.recordings import dbn

assert splitting.Splitter is None and table_cells.__file__.endswith(".py") and dbn.__file__.endswith(".py")
sys.exit(pytest.main(sys.argv[1:]))
"""


@pytest.mark.ci
@pytest.mark.skipif(table_cells.__file__.endswith(".py"), reason="the readers are plain in this process too")
def test_the_readers_pass_their_tests_without_being_compiled():
    here = Path(__file__).parent
    names = ("dbn", "databento_events", "recordings", "real_recordings", "streamed_files")
    tests = [*(here / f"test_{name}.py" for name in names), here.parent / "tools/replay/test_replay_lobster_files.py"]
    options = ["-q", "-p", "no:cacheprovider", "-m", "not nightly"]
    run = subprocess.run(
        [sys.executable, "-c", WITH_PLAIN_READERS, *options, *tests], capture_output=True, text=True, check=False
    )
    assert run.returncode == 0, run.stdout + run.stderr
