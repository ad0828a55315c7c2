"""LOBSTER's own files, as downloaded: what they are translated to, and what is refused."""

import gzip
import json
import random

import pytest

from foreign_files import litter
from matchengine.cli.main import main
from matchengine.errors import InputError
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, COMMAND, KIND_ORDERS, REPORT, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType, Side
from matchengine.readers.recordings import lobster_day
from matchengine.readers.recordings.lobster import load_lobster
from matchengine.readers.recordings.workload import ReplayWorkload, cancel, new_order, reduce

NAME = "ABC_2012-06-21_34200000_57600000_{}_2.csv"
NOTHING = "9999999999,0,-9999999999,0"
MESSAGES = """34200.1,1,21,50,1000,1
34200.2,3,12,30,1020,-1
34200.3,4,11,10,1010,-1
34200.3,5,0,7,1010,-1
34200.3,4,13,5,1020,-1
34200.4,2,21,20,1000,1
34200.5,7,0,0,-1,-1
34200.6,1,22,9,990,1
"""
BOOKS = """1010,10,1000,50,1020,35,990,4
1010,10,1000,50,1020,5,990,4
1020,5,1000,50,9999999999,0,990,4
1020,5,1000,50,9999999999,0,990,4
9999999999,0,1000,50,9999999999,0,990,4
9999999999,0,1000,30,9999999999,0,990,4
9999999999,0,1000,30,9999999999,0,990,4
9999999999,0,1000,30,9999999999,0,990,13
"""


def write(directory, messages=MESSAGES, books=BOOKS):
    directory.mkdir(exist_ok=True)
    for kind, text in (("message", messages), ("orderbook", books)):
        if text is not None:
            (directory / NAME.format(kind)).write_text(text)
    return directory


def replay(directory, capsys):
    code = main(["replay", str(directory), "--format", "lobster", "--nodes", "0", "--json"])
    return code, json.loads(capsys.readouterr().out.splitlines()[-1])


def commands_of(recording):
    """Type, client order id, price and quantity of each command, with the line that it comes from."""
    records = COMMAND.iter_unpack(recording.workload.commands)
    return [
        (line, chr(r[0]), (r[7] or r[8]) - 1, r[9], r[10]) for line, r in zip(recording.sequences, records, strict=True)
    ]


def test_events_become_commands_and_fills(tmp_path):
    recording = load_lobster(write(tmp_path / "day"))
    added = 2**62 + 2
    taker = 2**62 + 3
    assert recording.workload.symbol == "ABC"
    assert commands_of(recording) == [
        (0, "q", -1, 0, 0),
        (1, "D", 21, 1000, 50),
        (0, "D", 11, 1010, 10),  # older than the file, in the order in which the exchange numbered them
        (0, "D", 12, 1020, 30),
        (0, "D", 13, 1020, 5),
        (0, "D", added, 990, 4),
        (2, "F", 12, 0, 0),
        (3, "D", taker, 1020, 15),  # one incoming order; the hidden execution between its fills is left out
        (6, "R", 21, 0, 20),
        (8, "D", 22, 990, 9),
    ]
    assert recording.trades == ((3, taker, 11, 1010, 10), (3, taker, 13, 1020, 5))


def test_executions_out_of_turn_become_cancels(tmp_path, capsys):
    messages = "1,1,5,10,1000,1\n2,1,6,10,1000,1\n3,4,6,10,1000,1\n4,4,5,4,1000,1\n"
    books = "".join(f"9999999999,0,1000,{left},{NOTHING}\n" for left in (10, 20, 10, 6))
    recording = load_lobster(write(tmp_path / "day", messages, books))
    assert [command[1:3] for command in commands_of(recording)[1:4]] == [("D", 5), ("D", 6), ("F", 6)]
    assert len(recording.trades) == 1
    assert replay(tmp_path / "day", capsys)[0] == 0


def test_orders_that_left_outside_the_visible_levels_are_removed(tmp_path):
    """Order 5 sinks below the two visible levels, and is gone when they fall back."""
    messages = "1,1,5,1,10,1\n2,1,6,1,11,1\n3,1,7,1,12,1\n4,3,7,1,12,1\n"
    empty = "9999999999,0"
    books = (
        f"{empty},10,1,{empty},-9999999999,0\n{empty},11,1,{empty},10,1\n{empty},12,1,{empty},11,1\n"
        f"{empty},11,1,{empty},9,3\n"
    )
    recording = load_lobster(write(tmp_path / "day", messages, books))
    assert [command[:3] for command in commands_of(recording)[4:]] == [(4, "F", 7), (0, "F", 5), (0, "D", 2**62 + 2)]


class Exchange:
    """Writes what happens to random orders as LOBSTER would: resting orders and visible levels only."""

    def __init__(self, seed, levels):
        self.chance = random.Random(seed)
        self.levels = levels
        self.engine = MatchingEngine()
        self.engine.execute(ReplayWorkload("ABC", 4, b"").instrument_batch(), 0)
        self.open = {}
        self.last_id = 0
        self.messages, self.books, self.fills = [], [], 0

    def reports(self, command):
        answer = self.engine.execute(BATCH_HEADER.pack(VERSION, KIND_ORDERS, 0, 1) + command, 0)
        return [*REPORT.iter_unpack(answer[ANSWER_HEADER.size :])]

    def book(self):
        bids, asks = self.engine.depth(1, self.levels)
        empty = [(9999999999, 0), (-9999999999, 0)]
        rows = [[*side, *[blank] * self.levels][: self.levels] for side, blank in zip((asks, bids), empty, strict=True)]
        return [cell for ask, bid in zip(*rows, strict=True) for cell in (*ask[:2], *bid[:2])]

    def tell(self, time, kind, order_id, quantity):
        price, side, _ = self.open[order_id]
        self.messages.append([time, kind, order_id, quantity, price, 1 if side is Side.BUY else -1])

    def step(self, time, *, is_recorded):
        before, first = self.book(), len(self.messages)
        if self.open and self.chance.random() < 0.45:
            self.change(time)
        else:
            self.enter(time)
        after = self.book()
        if not is_recorded or after == before:
            del self.messages[first:]
        self.books += [after] * (len(self.messages) - first)

    def change(self, time):
        order_id = self.chance.choice([*self.open])
        price, side, left = self.open[order_id]
        if left > 1 and self.chance.random() < 0.5:
            part = self.chance.randint(1, left - 1)
            self.reports(reduce(order_id, part))
            self.tell(time, 2, order_id, part)
            self.open[order_id] = (price, side, left - part)
        else:
            self.reports(cancel(order_id))
            self.tell(time, 3, order_id, left)
            del self.open[order_id]

    def enter(self, time):
        self.last_id += 1
        side = self.chance.choice((Side.BUY, Side.SELL))
        price = 1000 + self.chance.randint(-1, 12) * (-1 if side is Side.BUY else 1)
        left = self.chance.randint(1, 9)
        reports = self.reports(new_order(self.last_id, side, price, left, ioc=False))
        for report in reports:
            if report[0] == ExecType.TRADE and report[8] - 1 != self.last_id:
                maker, quantity = report[8] - 1, report[13]
                self.tell(time, 4, maker, quantity)
                self.open[maker] = (*self.open[maker][:2], report[14])
                left -= quantity
                if not report[14]:
                    del self.open[maker]
        if left:
            self.open[self.last_id] = (price, side, left)
            self.tell(time, 1, self.last_id, left)


@pytest.mark.parametrize("seed", range(4))
def test_a_random_day_is_replayed_without_differences(tmp_path, capsys, monkeypatch, seed):
    monkeypatch.setattr(lobster_day, "_COMPARE_EVERY", 1)
    exchange = Exchange(seed, levels=2)
    for number in range(1000):
        exchange.step(34200 + number, is_recorded=number >= 100)
    assert {message[1] for message in exchange.messages} == {1, 2, 3, 4}
    lines = ["".join(",".join(map(str, row)) + "\n" for row in rows) for rows in (exchange.messages, exchange.books)]
    books = load_lobster(write(tmp_path / "day", *lines)).workload.books
    compared = sum(cell is not None for row in books for level in (*row.asks, *row.bids) for cell in level)
    assert compared > 0.9 * 8 * len(books) > 100
    code, result = replay(tmp_path / "day", capsys)
    assert (code, result["trade_differences"], result["book_differences"]) == (0, 0, 0)
    executions = sum(message[1] == 4 for message in exchange.messages)
    assert executions * 0.8 <= result["trades"] <= executions


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("34200.1,1,21", "34200.1,8,21", "line 1: type '8' is not an integer from 1 to 7"),
        ("50,1000,1\n", "50,1000,2\n", "line 1: direction '2' is not an integer from -1 to 1"),
        ("50,1000,1\n", "50,1000,0\n", "line 1: order id 21, size 50, price 1000, direction 0: an event of type 1"),
        ("21,50,1000,1\n", "21,50\n", "line 1: 4 cells instead of 6"),
        ("21,50,1000", "21,0,1000", "line 1: order id 21, size 0, price 1000, direction 1: an event"),
        ("34200.6,1,22", "34200.6,1,21", "line 8: order 21 was submitted before"),
    ],
)
def test_a_malformed_message_is_named(tmp_path, old, new, words):
    assert old in MESSAGES
    with pytest.raises(InputError) as caught:
        load_lobster(write(tmp_path / "day", MESSAGES.replace(old, new, 1)))
    assert words in str(caught.value)


@pytest.mark.parametrize(
    ("messages", "books", "words"),
    [
        (8, 7, "message_2.csv: has 8 rows, but ABC_2012-06-21_34200000_57600000_orderbook_2.csv has 7"),
        (3, 8, "has 3 rows"),
        (7, 6, "has 7 rows"),  # the last message is a halt, which needs no book
        (0, 1, "has 0 rows"),
        (0, 0, "the recording is empty"),
    ],
)
def test_an_empty_or_truncated_day_fails(tmp_path, capsys, messages, books, words):
    texts = ("".join(text.splitlines(keepends=True)[:rows]) for text, rows in ((MESSAGES, messages), (BOOKS, books)))
    assert main(["replay", str(write(tmp_path / "day", *texts)), "--format", "lobster", "--nodes", "0"]) == 2
    assert words in capsys.readouterr().err


def test_a_level_with_a_size_needs_a_price(tmp_path):
    with pytest.raises(InputError, match=r"orderbook_2\.csv: line 1: price -990 of a level with a size"):
        load_lobster(write(tmp_path / "day", books=BOOKS.replace("990", "-990")))


def test_the_expected_names_are_told(tmp_path):
    with pytest.raises(InputError, match="with message and orderbook in their names"):
        load_lobster(write(tmp_path / "day", books=None))


def test_files_that_were_renamed_compressed_and_saved_again(tmp_path):
    """Empty rows and titles in one file do not move its rows against those of the other."""
    (tmp_path / "._abc_message.csv").write_bytes(b"\0\5")
    messages = f"Time;Type;Id;Size;Price;Direction\n{MESSAGES.replace(',', ';').replace('.', ',')}"
    (tmp_path / "abc_Message (1).CSV.gz").write_bytes(gzip.compress(messages.encode("utf-8-sig")))
    (tmp_path / "order book.txt").write_text(BOOKS.replace("\n", ",\n\n").replace("1000", "1e3"), "utf-16")
    assert load_lobster(tmp_path) == load_lobster(write(tmp_path / "day"))


def test_copies_and_files_of_other_programs_are_not_taken_for_the_day(tmp_path):
    directory = write(tmp_path / "day")
    before = load_lobster(directory)
    litter(directory)
    assert load_lobster(directory) == before


def test_two_days_in_one_directory_are_refused(tmp_path):
    directory = write(tmp_path / "day")
    (directory / NAME.format("message").replace("06-21", "06-22")).write_text(MESSAGES)
    with pytest.raises(InputError, match=r"contains both ABC_2012-06-21.* and ABC_2012-06-22.*; keep one day"):
        load_lobster(directory)
