"""``make bench`` measures what its page says, and writes the pages whole or not at all."""

import asyncio
import re
import shutil
import subprocess
import sys
from dataclasses import replace
from functools import partial

import pytest
from benchmarks import __main__ as bench
from benchmarks import (
    cluster,
    deep_flow,
    distance,
    flow,
    futures,
    futures_flow,
    history,
    loops,
    order_books,
    overload_pass,
    pages,
    recorded_day,
    recordings,
    releases,
    word_tracker,
)
from benchmarks.peers import PEER_RATIOS, RATIO, Cell
from benchmarks.rounds import ROW_TIMEOUT_S, Record, measure
from tests.docs.page_blocks import GENERATED_PAGES, PAGES, ROOT

from matchengine import BusyError, DeadlineError, NotSentError, OrderBook, UnknownOutcomeError, data
from matchengine.exchange.codec import CommandType, unpack_batch
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import Reason
from shifted_loop import on_shifted_loop

#: The parts that also run an earlier release.
COMPARED = [
    "bots",
    "fix",
    "single",
    "overload",
    "batches",
    "engine",
    "history",
    "polling",
    "hammer",
    "callers",
    "keys",
    "snapshots",
    "counts",
    "backtest",
]


@pytest.mark.ci
def test_the_flow_of_a_venue_uses_its_features_and_breaks_no_rule():
    *batches, last = flow.generated_flow(5_000).batches[flow.VENUE]
    assert max(map(len, batches)) <= MAX_BATCH_BYTES
    assert {len(unpack_batch(batch)) for batch in [*batches, last]} == {flow.BATCH}
    venue = MatchingEngine()
    for batch in [*flow.settings(), *batches]:
        venue.execute(batch, 0)
    assert set(venue.reasons()) == {Reason.UNKNOWN_ORDER, Reason.IOC_REMAINDER, Reason.SELF_TRADE_PREVENTED}
    news = [command for batch in batches for command in unpack_batch(batch) if command.type == CommandType.NEW]
    resting = [new for new in news if venue.order(new.account, new.cl_ord_id)]
    assert all(venue.text_id(new.account, new.cl_ord_id).startswith("ORD-") for new in resting)
    assert any(new.attributes and new.attributes.stop_price for new in resting)
    assert any(new.attributes and new.attributes.display_quantity for new in resting)
    for instrument in flow.VENUE_INSTRUMENTS:
        positions = filter(None, (venue.position(account, instrument) for account in flow.ACCOUNTS))
        assert any(position.quote_fees > 0 for position in positions)
    venue.execute(last, 0)
    assert venue.totals()[0] == 0


@pytest.mark.ci
def test_the_deep_flow_keeps_its_books_and_its_trades_when_it_repeats():
    book, batches = deep_flow.deep_flow(10_000)
    assert max(map(len, book + batches)) <= MAX_BATCH_BYTES
    assert [len(unpack_batch(batch)) for batch in batches] == [flow.BATCH] * 20
    venue = MatchingEngine()
    for batch in flow.settings() + book:
        venue.execute(batch, 0)
    assert venue.totals() == (10_000, 10_000, 0)
    for batch in batches * 3:
        before = venue.totals()[2]
        venue.execute(batch, 0)
        resting, _, trades = venue.totals()
        assert resting == pytest.approx(10_000, rel=0.01)
        assert trades - before == pytest.approx(flow.BATCH / 5, rel=0.15)
    assert not venue.reasons()


def executed(batches):
    venue = MatchingEngine()
    for batch in batches:
        venue.execute(batch, 0)
    return venue


@pytest.mark.ci
def test_the_flow_of_futures_trades_with_margin_and_breaks_no_rule():
    *batches, last = flow.generated_flow(2_000).batches[flow.FUTURES]
    venue = executed([*futures_flow.futures_settings(), *batches])
    # Conditional orders cannot be amended.
    usual = {Reason.UNKNOWN_ORDER, Reason.IOC_REMAINDER, Reason.SELF_TRADE_PREVENTED, Reason.NOT_FOR_CONTRACTS}
    assert set(venue.reasons()) <= usual
    assert venue.reasons()[Reason.NOT_FOR_CONTRACTS] < len(batches) * flow.BATCH / 100
    house = venue.futures
    assert house.conditional_orders and all(market.open_positions for market in house.markets.values())
    assert [account for account, wallet in house.wallets.items() if wallet.is_exempt] == [futures_flow.FUND_ACCOUNT]
    venue.execute(last, 0)
    assert not house.orders and not house.conditional_orders


@pytest.mark.ci
def test_all_of_many_positions_pay_funding_and_are_liquidated():
    venue = executed(futures_flow.many_positions(30))
    house = venue.futures
    longs = [house.wallets[flow.ACCOUNTS.stop + number] for number in range(30)]
    before = [wallet.cross for wallet in longs]
    venue.execute(futures_flow.mark_at(100), futures_flow.FUNDING_INTERVAL_S * 10**9)
    assert all(0 < wallet.cross < cross for wallet, cross in zip(longs, before, strict=True))
    venue.execute(futures_flow.mark_at(futures.CRASH_PERCENT), futures_flow.FUNDING_INTERVAL_S * 10**9)
    assert len(house.markets[flow.CONTRACTS[0]].open_positions) == 2  # the short one, and the fund's


async def test_releases_swap_their_order_from_round_to_round():
    order = []

    async def measure(release):
        order.append(release.name)
        return {"orders/s": 30 if release is releases.THIS else 20}

    plan = cluster.Plan(flow.generated_flow(0), replace(releases.THIS, name="old"))
    for number in (1, 2):
        figures = await cluster.compared(replace(plan, round=number), measure)
        assert figures == {"orders/s": 30} | pages.of_release("old", {"orders/s": 20})
    assert order == ["matchengine", "old", "old", "matchengine"]


async def test_an_open_loop_counts_the_wait_for_a_slow_server():
    """Ten requests are due within 10 ms, and the server takes at least 9 ms for each in turn."""
    numbers = []

    async def slow(number):
        numbers.append(number)
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        loop.call_later(0.01, done.set)
        await done.wait()

    figures = await loops.open_loop(cluster.Plan(flow.generated_flow(0), seconds=0.01), [slow], 1000)
    assert len(set(numbers)) == 12  # two are the warm-up
    assert figures[pages.P99] > 90 and figures[pages.MEDIAN] > 60


async def test_the_distance_has_a_column_for_each_program_and_names_one_that_is_missing(monkeypatch):
    async def ours(backend, _plan):
        return {"a write": 1.1, f"an order at {backend}": 1.2}

    monkeypatch.setattr(distance, "_ours", ours)
    monkeypatch.setattr(distance, "has_etcd", lambda: False)
    plan = cluster.Plan(flow.generated_flow(0), round=2)
    assert [row async for row in distance.round_trips(plan)] == [
        ("etcd", distance.NEEDS_ETCD),
        ("a write", {"native backend": 1.1, "HashiCorp backend": 1.1}),
        ("an order at matchengine", {"native backend": 1.2}),
        ("an order at hashicorp", {"HashiCorp backend": 1.2}),
    ]


def test_the_worst_window_of_an_overload_may_come_after_its_burst():
    """Ten calls succeed each second, but none from 22 to 27 s.  The overload ends at 30 s."""
    successes_s = [tenth / 10 for tenth in range(1, 400) if not 220 < tenth <= 270]
    mean, worst = overload_pass.success_rates(successes_s, 30, 5)
    assert mean == pytest.approx(250 / 30)
    assert worst == 0


@pytest.mark.parametrize(
    ("error", "is_unknown"),
    [(UnknownOutcomeError, True), (NotSentError, False), (BusyError, False), (DeadlineError, False)],
)
async def test_an_overloaded_caller_repeats_its_id_and_counts_only_what_may_have_been_executed(error, is_unknown):
    ids = []

    async def attempt(_number, request_id):
        ids.append(request_id)
        if len(ids) < 3:
            raise error("no response")

    burst = overload_pass.Burst(attempt, 0.01, has_ids=True)
    await burst._call(7)
    assert ids == ["7"] * 3
    assert len(burst._successes_s) == 1
    assert burst._unknown_calls == ({7} if is_unknown else set())


async def order_book_rows(monkeypatch, *, installed, volume_of_nanobook=7):
    async def fed(command, _batches):
        *_, book, _measure, _size = command
        results = {"nanobook": [2, volume_of_nanobook], "lightmatchingengine": [8, 7], order_books.WITH_FLOATS: [3, 7]}
        return {"an order, µs": results.get(book, [4, 7])}

    monkeypatch.setattr(order_books, "fed", fed)
    monkeypatch.setattr(order_books, "find_spec", lambda name: name in installed)
    return {row: result async for row, result in order_books.beside_peers(cluster.Plan(flow.generated_flow(0)))}


async def test_the_order_book_is_compared_with_the_better_peer_and_names_a_missing_one(monkeypatch):
    rows = await order_book_rows(monkeypatch, installed=["nanobook", "lightmatchingengine"])
    assert rows["an order, µs"][RATIO] == 2
    assert rows["an order, µs"][order_books.RATIO_WITH_FLOATS] == 1.5
    rows = await order_book_rows(monkeypatch, installed=["lightmatchingengine"])
    assert rows["an order, µs"][RATIO] == 0.5
    assert rows["nanobook"].startswith("needs")


async def test_order_books_that_do_different_work_are_not_compared(monkeypatch):
    with pytest.raises(RuntimeError, match="an order, µs: the books have done different work"):
        await order_book_rows(monkeypatch, installed=["nanobook"], volume_of_nanobook=6)


@pytest.mark.filterwarnings("error")
def test_the_generated_day_is_a_whole_recording_whose_executions_are_trades(tmp_path):
    day = recorded_day.write_day(tmp_path / "day", 2000)
    table = data.order_flow(day.dbn)
    assert table == data.order_flow(day.csv)
    assert len(OrderBook().replay(table).trades["price"]) == day.csv.read_text().count(",F,") > 50
    book = OrderBook()
    assert len(book.replay(data.order_flow(day.messages)).trades["price"]) > 50
    ask, _, bid, *_ = day.books.read_text().splitlines()[-1].split(",")
    assert (book.best_bid * 10_000, book.best_ask * 10_000) == (int(bid), int(ask))


async def recording_rows(monkeypatch, environments):
    monkeypatch.setattr(recordings, "_ENVIRONMENTS", environments)
    plan = cluster.Plan(flow.generated_flow(0), recorded_rows=1000, round=2)
    return {row: result async for row, result in recordings.to_tables_and_books(plan)}


@pytest.mark.ci
async def test_recordings_have_a_row_for_each_format_and_name_a_missing_peer(monkeypatch, tmp_path):
    csv, lobster, dbn, *peers = (await recording_rows(monkeypatch, tmp_path)).values()
    for figures in csv, lobster, dbn:
        assert 0 < figures["to a table / `csv.reader`"] < figures["to a book / `csv.reader`"]
    assert peers == ["needs `tests/install.sh nautilus`", "needs `tests/install.sh hftbacktest`"]


async def test_readers_that_end_with_different_books_are_not_compared(monkeypatch, tmp_path):
    async def fed(command, _batches):
        best_prices = [1, 3 if command[1].endswith("with_nautilus.py") else 2]
        return {"cpu_s": 1, "table_s": 1, "book_s": 2, "peak_bytes": 9, "best_prices": best_prices}

    monkeypatch.setattr(recordings, "fed", fed)
    (tmp_path / "nautilus").mkdir()
    (tmp_path / "nautilus" / ".installed").touch()
    with pytest.raises(RuntimeError, match=r"DBN: ends with the prices \[1, 2\], and another with \[1, 3\]"):
        await recording_rows(monkeypatch, tmp_path)


def test_a_table_has_two_digits_and_ranges_and_says_what_was_not_run():
    rounds = [{"orders/s": 1_234_567, "ms": 2.04}, {"orders/s": 999, "ms": 0.5}, {"orders/s": 45_678, "ms": 9.97}]
    table = pages.table({"ours": rounds, "some": [{"orders/s": 5}, {"orders/s": 5.01}], "theirs": ["needs Go"]})
    assert table.replace("\N{EN DASH}", "-").splitlines() == [
        "|  | orders/s | ms |",
        "| --- | --- | --- |",
        "| ours | 46,000 (1,000-1,200,000) | 2.0 (0.50-10) |",
        "| some | 5.0 |  |",
        "| theirs | not run: needs Go |  |",
    ]


def rounds_beside(*pairs):
    return [
        {"orders/s": ours, pages.P99: 1} | pages.of_release("0.4.0", {"orders/s": theirs, pages.P99: 2})
        for ours, theirs in pairs
    ]


def test_a_comparison_names_both_versions_and_has_the_ratio_of_the_medians():
    """The median of these rounds' own ratios is 1.5."""
    samples = {"bots": rounds_beside((1449, 966), (3000, 1451), (1000, 2000)), "others": ["needs Go"]}
    assert "0.4.0" not in pages.table(samples)
    assert pages.comparison(samples, "0.5.0").replace("\N{EN DASH}", "-").splitlines()[::2] == [
        "| beside 0.4.0 | figure | 0.5.0 | 0.4.0 | ratio | in single rounds |",
        "| bots | orders/s | 1,450 | 1,450 | 1.00 | 0.50-2.07 |",
    ]


def test_a_figure_of_the_earlier_release_that_is_zero_has_no_ratio():
    assert pages.comparison({"bots": rounds_beside((5, 0))}, "0.5.0").endswith("| 5.00 | 0 |  |  |")


def check_ratios(text):
    """Each ratio is what a reader gets who divides the two figures before it; returns how many there are."""
    rows = re.findall(r"\| ([\d,.]+) \| ([\d,.]+) \| ([\d.]+) \| [\d.]+\N{EN DASH}[\d.]+ \|$", text, re.MULTILINE)
    for ours, theirs, ratio in rows:
        quotient = float(ours.replace(",", "")) / float(theirs.replace(",", ""))
        decimals = len(ratio.partition(".")[2])
        assert f"{quotient:.{decimals}f}" == ratio, (ours, theirs)
        assert float(ratio) == pytest.approx(quotient, rel=0.05), (ours, theirs)
    return len(rows)


def test_a_ratio_agrees_with_the_figures_as_they_are_printed():
    figures = [1.07**power for power in range(0, 120, 3)]
    samples = {f"{ours} {theirs}": rounds_beside((ours, theirs)) for ours in figures for theirs in figures}
    assert check_ratios(pages.comparison(samples, "0.5.0")) == len(samples)


@pytest.mark.parametrize(("directory", "name"), [("263a4f69", "0.3.0"), ("b9d11634", "0.4.0"), ("other", "other")])
def test_a_release_is_named_by_its_version(tmp_path, directory, name):
    interpreter = tmp_path / directory / ".venv" / "bin" / "python"
    interpreter.parent.mkdir(parents=True)
    interpreter.symlink_to(sys.executable)
    assert releases.earlier_release(str(tmp_path / directory)).name == name


def test_a_release_on_another_python_is_refused(tmp_path):
    interpreter = tmp_path / ".venv" / "bin" / "python"
    interpreter.parent.mkdir(parents=True)
    interpreter.touch()
    with pytest.raises(ValueError, match="both versions must run on"):
        releases.earlier_release(str(tmp_path))


@pytest.fixture
def changed(tmp_path, monkeypatch):
    """Lets the benchmarks write copies of the pages on an idle machine; returns the blocks that have changed."""

    async def failover(_plan):
        yield "native backend", {"ms": 7}
        yield "HashiCorp backend", {"ms": 9}

    def blocks(root):
        return {name: block for page in pages.PAGES for name, block in blocks_of(root / page).items()}

    for page in pages.PAGES:
        (tmp_path / page).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / page, tmp_path / page)
    monkeypatch.setattr(bench, "ROOT", tmp_path)
    monkeypatch.setattr(bench, "full_flow", lambda _data: flow.generated_flow(0))
    monkeypatch.setattr(bench, "run", asyncio.run)
    monkeypatch.setattr(bench, "busy_cores", lambda: 0)
    monkeypatch.setattr(bench, "calm_the_collector", lambda: None)
    monkeypatch.setitem(bench.PARTS, "failover", failover)
    before = blocks(tmp_path)
    return lambda: {name: block for name, block in blocks(tmp_path).items() if block != before.get(name)}


def test_pages_are_written_together_or_not_at_all(changed, tmp_path):
    with pytest.raises(LookupError, match="nowhere"):
        pages.rewrite(tmp_path, {"book": "new", "nowhere": "new"})
    assert changed() == {}
    before = (tmp_path / pages.PERFORMANCE).read_text()
    old = blocks_of(pages.PERFORMANCE)["book"]
    pages.rewrite(tmp_path, {"book": "new"})
    assert (tmp_path / pages.PERFORMANCE).read_text() == before.replace(old, "\n\nnew\n\n")


@pytest.fixture
def earlier(tmp_path, monkeypatch):
    """Every part makes up its figures; returns the directory of release 0.4.0."""
    headline_rows = dict(pages.HEADLINES.values())

    def made_up(part):
        cells = [cell for ratio in PEER_RATIOS if ratio.part == part for cell in (ratio.ours, ratio.theirs) if cell]
        if part == "distance":
            cells += [Cell(pages.DISTANT_ROW, column) for column in pages.DISTANT_COLUMNS]
        columns = ["made up/s", *(cell.column for cell in cells)]
        names = sorted({cell.row for cell in cells}) or headline_rows.get(part, ["a row"])

        async def rows(plan):
            async def measure(release):
                rate = 7000 if release is releases.THIS else 3000
                return dict.fromkeys(columns, rate + 100 * plan.round) | {pages.MEDIAN: 5}

            for row in names:
                yield row, await (cluster.compared(plan, measure) if part in COMPARED else measure(releases.THIS))

        return rows

    for part in bench.PARTS:
        monkeypatch.setitem(bench.PARTS, part, made_up(part))
    monkeypatch.setattr(bench, "find_spec", lambda _name: True)
    monkeypatch.setattr(bench, "_draw", lambda _record, path: path.touch())
    interpreter = tmp_path / "b9d11634/.venv/bin/python"
    interpreter.parent.mkdir(parents=True)
    interpreter.symlink_to(sys.executable)
    return str(tmp_path / "b9d11634")


@pytest.mark.ci
def test_every_block_is_written_and_none_has_the_earlier_release(changed, earlier, tmp_path):
    bench.main(["--beside", earlier, "--write"])
    bench.main(["extra", "--beside", earlier, "--write"])
    bench.main(["counts", "--beside", earlier, "--write"])
    bench.main(["costs", "--write"])
    after = changed()
    assert after.keys() | {"conditions", "latency"} == {"conditions", "headlines", "peers", *bench.PARTS}
    assert after["headlines"].count("7,300 made up/s, 5.0 ms") == 2 * len(pages.HEADLINES)
    assert (tmp_path / "docs/reference/latency.svg").exists()
    assert [name for name, block in after.items() if "0.4.0" in block] == []
    bench.main(["--rounds", "7"])
    bench.main(["extra", "--write", "--rounds", "7"])
    after = changed()
    assert all("| 7,400 (" in after[part] for part in bench.PARTS if part not in ("latency", *bench.COUNTED))


def saved_comparisons(root):
    (saved,) = root.glob("build/bench/*.md")
    return saved.read_text(encoding="utf-8")


def test_a_run_beside_a_release_can_be_resumed(changed, earlier, tmp_path, monkeypatch):
    arguments = ["--beside", earlier, "--write"]
    with monkeypatch.context() as broken:
        broken.setitem(bench.PARTS, "batches", None)
        with pytest.raises(SystemExit, match="not finished: batches"):
            bench.main(arguments)
    assert "`bots`" in saved_comparisons(tmp_path)
    assert "`batches`" not in saved_comparisons(tmp_path)
    (samples,) = tmp_path.glob("build/bench/*.json")
    bench.main([*arguments, "--resume", str(samples)])
    assert "`bots`" in saved_comparisons(tmp_path)
    assert "`batches`" in saved_comparisons(tmp_path)
    assert "| 7,300 (" in changed()["batches"]


@pytest.mark.usefixtures("earlier")
def test_the_shared_conditions_name_the_flow_although_some_parts_have_none(changed):
    bench.main([])
    assert f"Flow: {flow.generated_flow(0).name}." in changed()["conditions"]


def test_one_part_is_written_with_its_own_conditions_and_its_headline(changed):
    bench.main(["failover", "--write"])
    after = changed()
    assert [*after] == ["failover", "headlines"]
    assert "| native backend | 7.0 |" in after["failover"] and "in 5 rounds" in after["failover"]
    assert "acknowledged order | 7.0 ms | 9.0 ms |" in after["headlines"]


@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        ({"native backend": {"ms": 7}, "HashiCorp backend": "needs Go"}, 'the row "HashiCorp backend" needs Go'),
        ({"all backends": "needs Go"}, 'the row "all backends" needs Go'),
        ({}, "it has no rows"),
    ],
)
@pytest.mark.usefixtures("earlier")
def test_a_part_that_lacks_a_row_keeps_its_table_and_its_conditions(changed, monkeypatch, capsys, rows, reason):
    async def failover(_plan):
        for row in rows.items():
            yield row

    monkeypatch.setitem(bench.PARTS, "failover", failover)
    bench.main(["failover", "--write"])
    assert changed() == {}
    assert f"failover keeps its old table: {reason}" in capsys.readouterr().err
    bench.main([])
    after = changed()
    assert after.keys().isdisjoint({"failover", "conditions"})
    assert "Measured in 5 rounds" in after["bots"]
    (failover_row,) = (line for line in after["headlines"].splitlines() if line.startswith("| failover"))
    assert failover_row in blocks_of("README.md")["headlines"]


def test_the_readme_gives_the_latency_between_regions_in_milliseconds(changed, tmp_path):
    figures = {"native backend": 1.1, "HashiCorp backend": 1.5}
    pages.rewrite(tmp_path, {"distance": pages.table({"an order, 1,000 a second": [figures]})})
    assert "(round trip 80 ms) | 88 ms | 120 ms |" in changed()["headlines"]


def test_a_row_that_one_round_lacks_is_missing():
    assert pages.missing_figures({"theirs": [{"ms": 7}, "needs Go"]}) == 'the row "theirs" needs Go'


@pytest.mark.parametrize(
    ("part", "figures", "conditions"),
    [("batches", "| 7,300 | 3,300 | 2.21 |", "in 5 rounds"), ("counts", "| 7,100 | 3,100 | 2.29 |", "Counted on")],
)
def test_a_comparison_is_printed_and_saved(changed, earlier, tmp_path, capsys, part, figures, conditions):
    bench.main([part, "--beside", earlier])
    saved = saved_comparisons(tmp_path)
    assert f"| {releases.this_version()} | 0.4.0 |" in saved
    assert figures in saved
    assert conditions in saved
    assert saved in capsys.readouterr().out
    assert changed() == {}


def test_nothing_is_written_from_few_rounds_or_on_a_busy_machine(changed, monkeypatch, capsys):
    for arguments in (["--rounds", "4"], ["failover", "--write", "--rounds", "4"]):
        with pytest.raises(SystemExit, match="2"):
            bench.main(arguments)
        assert "at least 5 rounds" in capsys.readouterr().err
    monkeypatch.setattr(bench, "busy_cores", lambda: 0.5)
    with pytest.raises(SystemExit, match="not idle"):
        bench.main(["failover", "--write"])
    bench.main(["failover"])
    assert changed() == {}


def test_any_positive_number_of_rounds_is_measured(changed, capsys):
    bench.main(["failover", "--write", "--rounds", "20"])
    assert "in 20 rounds" in changed()["failover"]
    with pytest.raises(SystemExit, match="2"):
        bench.main(["failover", "--rounds", "0"])
    assert "--rounds: 0 is less than 1" in capsys.readouterr().err


def test_samples_that_were_only_printed_cannot_be_written_later(changed, tmp_path, capsys):
    bench.main(["failover"])
    (saved,) = tmp_path.glob("build/bench/*")
    with pytest.raises(SystemExit, match="2"):
        bench.main(["failover", "--write", "--resume", str(saved)])
    assert "--write = False" in capsys.readouterr().err
    assert changed() == {}


@on_shifted_loop
async def test_a_round_may_take_any_time_while_its_rows_keep_coming(tmp_path):
    loop = asyncio.get_running_loop()

    async def part(row_s, _plan):
        for row in range(3):
            await loop.takes(row_s)
            yield f"row {row}", {"ms": 1}

    parts = {"long": partial(part, 0.7 * ROW_TIMEOUT_S), "hung": partial(part, 2 * ROW_TIMEOUT_S)}
    record = Record(tmp_path / "samples.json", {})
    failures = await loop.runs(measure(cluster.Plan(flow.generated_flow(0)), parts, 1, record), ROW_TIMEOUT_S / 10)
    assert [*failures] == ["hung"]
    assert [*record.samples("long")] == ["row 0", "row 1", "row 2"]


def test_a_failing_part_loses_neither_the_other_parts_nor_its_finished_rounds(changed, tmp_path, monkeypatch):
    rounds = []

    async def part(plan):
        rounds.append(plan.round)
        yield "a row", {"ms": plan.round}
        if len(rounds) in (3, 4):
            raise RuntimeError("a node has ended")

    monkeypatch.setitem(bench.PARTS, "book", part)
    with pytest.raises(SystemExit, match="not finished: book"):
        bench.main(["book", "failover", "--write"])
    assert [*changed()] == ["failover", "headlines"]
    (saved,) = tmp_path.glob("build/bench/*")
    bench.main(["book", "failover", "--write", "--resume", str(saved)])
    assert rounds == [1, 2, 3, 3, 3, 4, 5]
    assert "| a row | 3.0 (1.0\N{EN DASH}5.0) |" in changed()["book"]


def blocks_of(page):
    return dict(re.findall(r"<!-- make bench: (\w+) -->(.*?)<!-- end -->", (ROOT / page).read_text(), re.DOTALL))


def test_each_block_has_one_place():
    places = [name for page in pages.PAGES for name in blocks_of(page)]
    assert sorted(places) == sorted(["conditions", "headlines", "peers", *bench.PARTS])


def empty_tables(text):
    empty_block = r"<!-- make bench: \w+ -->\s*<!-- end -->"
    head_without_rows = r"^ *\|(?: *:?-+:? *\|)+$(?!\n *\|)"
    row_without_figures = r"\| not run\b.*"
    return re.findall(f"{empty_block}|{head_without_rows}|{row_without_figures}", text, re.MULTILINE)


def test_no_page_has_an_empty_table():
    assert {page: found for page in [*PAGES, *GENERATED_PAGES] if (found := empty_tables(page.read_text()))} == {}


def test_an_empty_table_would_be_noticed():
    assert empty_tables("<!-- make bench: book -->\n\n<!-- end -->")
    assert empty_tables(pages.table({}))
    assert empty_tables(pages.table({"theirs": ["needs Go"]}))


def test_the_readme_has_the_ratios_of_the_figures_on_the_pages(changed, tmp_path):
    pages.rewrite(tmp_path, {})
    assert changed() == {}


def test_a_ratio_to_a_peer_is_below_1_where_we_are_slower(changed, tmp_path):
    """The order book's is the median of the rounds' own ratios.  For the cancel, the ratio of the medians is 0.5."""

    def rounds(*pairs):
        return [{"matchengine": ours, "nanobook": theirs, RATIO: ours / theirs} for ours, theirs in pairs]

    times = {ratio.ours.row: rounds((4, 8)) for ratio in PEER_RATIOS if ratio.part == "order_book"}
    times["a cancel, µs"] = rounds((4, 1), (8, 2), (3, 3))
    rates = [{"orders/s": ours, "etcd, puts/s": 2000} for ours in (900, 1500, 4000)]
    order_book = pages.table(times)
    pages.rewrite(tmp_path, {"order_book": order_book, "etcd": pages.table({"64 clients": rates})})
    ratios = changed()["peers"]
    assert "an order | nanobook (Rust) | 2.0 |" in ratios
    assert "a cancel | nanobook (Rust) | 0.25 |" in ratios
    assert "64 clients | etcd's puts | 0.75 |" in ratios


def test_the_readme_has_the_figures_of_the_page_for_both_backends():
    expected = pages.headlines((ROOT / "docs/reference/performance.md").read_text())
    # The first line has the cores of the machine that wrote it.
    assert blocks_of("README.md")["headlines"].strip().splitlines()[1:] == expected.splitlines()[1:]


@pytest.mark.parametrize(
    ("release", "error"), [("no-such-commit", "neither a directory nor"), ("docs", "has no .venv")]
)
@pytest.mark.ci
def test_a_release_that_is_none_is_refused(release, error, capsys, monkeypatch):
    monkeypatch.chdir(ROOT)
    with pytest.raises(SystemExit, match="2"):
        bench.main(["engine", "--beside", release])
    assert error in capsys.readouterr().err


@pytest.mark.ci
def test_a_release_runs_its_own_source(tmp_path):
    (tmp_path / ".venv").symlink_to(sys.prefix)
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / "matchengine.py").write_text("print('earlier')")
    command = releases.earlier_release(str(tmp_path)).python("-c", "import matchengine")
    assert subprocess.check_output(command, text=True) == "earlier\n"


@pytest.mark.ci
@pytest.mark.skipif(not shutil.which("go"), reason=cluster.NEEDS_GO)
def test_a_commit_is_built_with_its_own_go_program(tmp_path, monkeypatch):
    venv = "PYTHON ?= /bin/false\nvenv:\n\tmkdir -p .venv/bin; ln -sf $(PYTHON) .venv/bin/python\n"
    (tmp_path / "Makefile").write_text(f"{venv}engine:\n\ttouch built\n")
    shutil.copytree(ROOT / "docs/reference", tmp_path / "docs/reference")
    git = ["git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for words in (["init"], ["add", "Makefile"], ["commit", "--no-gpg-sign", "-m", "Release"]):
        subprocess.run([*git, *words], check=True)
    monkeypatch.setattr(releases, "ROOT", tmp_path)
    assert (releases.earlier_release("HEAD").directory / "built").exists()


@pytest.mark.ci
async def test_the_hammer_says_why_its_nodes_have_failed_instead_of_waiting_for_them(tmp_path, monkeypatch):
    scripts = {"wordtracker": "echo no disk >&2; exit 3", "raftadmin": "exec sleep 600"}
    for name, script in scripts.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o700)
    monkeypatch.setattr(word_tracker, "GO_PROGRAMS", tmp_path)
    monkeypatch.setattr(word_tracker, "has_go_programs", lambda: True)
    monkeypatch.setattr(word_tracker, "_TIMEOUT_S", 3)
    with pytest.raises(RuntimeError, match="exit code 3: no disk"):
        await anext(word_tracker.hammer(cluster.Plan(flow.generated_flow(0))))


def quick_run(parts):
    """This version stands in for an earlier one."""
    command = [sys.executable, "-m", "benchmarks", "--quick", "--beside", ROOT, *parts]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "FAILED" not in done.stderr, done.stderr
    assert re.findall(r"^(\w+)\n\| ", done.stdout, re.MULTILINE) == parts
    return done


@pytest.mark.ci
def test_a_part_runs_beside_another_version():
    assert f"| beside {ROOT.name} |" in quick_run(["engine"]).stdout


@pytest.mark.ci
async def test_a_history_has_a_figure_for_each_way_in_which_time_passes():
    rows = {row: figures async for row, figures in history.candles(cluster.Plan(flow.generated_flow(0), seconds=0.05))}
    assert [*rows] == ["past", "idle", "grid", "step", "bot"]
    assert all(figures["CPU time for a candle, ms"] > 0 for figures in rows.values())


@pytest.mark.ci
async def test_polling_has_a_figure_for_each_request_and_their_sum():
    rows = history.polling(cluster.Plan(flow.generated_flow(0), seconds=0.05))
    *requests, total = [figures["CPU time for a request, ms"] async for _, figures in rows]
    assert len(requests) == 9
    assert total == pytest.approx(sum(requests))


@pytest.mark.nightly
@pytest.mark.timeout(2400)  # the parts take a quarter of an hour beside other tests
def test_the_parts_run():
    """Except those that need other programs, and the counted ones, which have their own tests."""
    parts = [part for part in bench.PARTS if part not in ("etcd", "exchange_core", *bench.COUNTED)]
    done = quick_run(parts)
    assert done.stdout.count(f"| beside {ROOT.name} |") == len({*COMPARED} & {*parts})
    for _, (row, _) in pages.HEADLINES.values():
        assert re.search(rf"^\| {row} \| [1-9]", done.stdout, re.MULTILINE)
    assert "<svg" in (ROOT / re.search(r"^drew (.*)", done.stderr, re.MULTILINE)[1]).read_text()
