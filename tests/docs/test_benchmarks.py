"""``make bench`` measures what its page says, and writes the pages whole or not at all."""

import asyncio
import re
import shutil
import subprocess
import sys

import pytest
from benchmarks import __main__ as bench
from benchmarks import deep_flow, flow, pages, releases
from tests.docs.page_blocks import ROOT

from matchengine.exchange.codec import CommandType, unpack_batch
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import Reason


def test_the_flow_of_a_venue_uses_its_features_and_breaks_no_rule():
    *batches, last = flow.generated_flow(5_000).batches[flow.VENUE]
    assert max(map(len, batches)) <= MAX_BATCH_BYTES
    assert {len(unpack_batch(batch)) for batch in [*batches, last]} == {flow.BATCH}
    venue = MatchingEngine()
    for batch in [*flow.settings(flow.VENUE), *batches]:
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


def test_the_deep_flow_keeps_its_books_and_its_trades_when_it_repeats():
    book, batches = deep_flow.deep_flow(10_000)
    assert max(map(len, book + batches)) <= MAX_BATCH_BYTES
    assert [len(unpack_batch(batch)) for batch in batches] == [flow.BATCH] * 20
    venue = flow.engine_after(flow.settings(flow.DEEP), book)
    assert venue.totals() == (10_000, 10_000, 0)
    for batch in batches * 3:
        before = venue.totals()[2]
        venue.execute(batch, 0)
        resting, _, trades = venue.totals()
        assert resting == pytest.approx(10_000, rel=0.01)
        assert trades - before == pytest.approx(flow.BATCH / 5, rel=0.15)
    assert not venue.reasons()


def test_a_ratio_has_its_range():
    rounds = [{"orders/s": 30, "old": old, pages.RATIO: 3000 / old} for old in (10, 20, 30)]
    assert pages.table({"ours": rounds}).endswith("| ours | 30.0 (30.0 to 30.0) | 20.0 | 150 (100 to 300) |")


def test_a_table_has_medians_and_says_what_was_not_run():
    rounds = [{"orders/s": 1_234_567, "ms": 2.04}, {"orders/s": 999, "ms": 0.5}, {"orders/s": 45_678, "ms": 31.0}]
    assert pages.table({"ours": rounds, "some": [{"orders/s": 5}], "theirs": ["needs Go"]}).splitlines() == [
        "|  | orders/s | ms |",
        "| --- | --- | --- |",
        "| ours | 45,700 (999 to 1,230,000) | 2.0 |",
        "| some | 5.0 |  |",
        "| theirs | not run: needs Go |  |",
    ]


def test_pages_are_written_together_or_not_at_all(tmp_path):
    page, other = tmp_path / "page.md", tmp_path / "other.md"
    old = "before\n<!-- make bench: fix -->\nold\n<!-- end -->\nafter\n"
    page.write_text(old)
    other.write_text("no markers")
    with pytest.raises(LookupError, match="headlines"):
        pages.rewrite({page: {"fix": "new"}, other: {"headlines": "new"}})
    assert page.read_text() == old
    pages.rewrite({page: {"fix": "new"}})
    assert page.read_text() == old.replace("old", "\nnew\n")


def test_one_part_is_written_with_its_own_conditions_and_its_headline(tmp_path, monkeypatch):
    async def part(_plan):
        yield "native backend", {"ms": 7}
        yield "HashiCorp backend", "needs Go"

    names = ("docs/performance.md", "docs/scaling.md", "README.md")
    (tmp_path / "docs").mkdir()
    for name in names:
        shutil.copy(ROOT / name, tmp_path / name)
    monkeypatch.setattr(bench, "ROOT", tmp_path)
    monkeypatch.setattr(bench, "full_flow", lambda _data: flow.generated_flow(0))
    monkeypatch.setattr(bench, "run", asyncio.run)
    monkeypatch.setitem(bench.PARTS, "failover", part)
    bench.main(["failover", "--rounds", "2", "--write"])
    before, after = ({n: b for name in names for n, b in blocks_of(root / name).items()} for root in (ROOT, tmp_path))
    assert [name for name in before if before[name] != after[name]] == ["failover", "headlines"]
    assert "| native backend | 7.0 (7.0 to 7.0) |" in after["failover"] and "Rounds: 2." in after["failover"]
    assert "acknowledged order | 7.0 ms | not run: needs Go |" in after["headlines"]


def blocks_of(page):
    return dict(re.findall(r"<!-- make bench: (\w+) -->(.*?)<!-- end -->", (ROOT / page).read_text(), re.DOTALL))


def test_the_pages_have_a_place_for_each_part():
    assert [*blocks_of("docs/scaling.md")] == [*bench.SCALING]
    assert [*blocks_of("docs/performance.md"), *bench.SCALING] == ["conditions", *bench.PARTS]


def test_the_readme_has_the_figures_of_the_page_for_both_backends():
    expected = pages.headlines((ROOT / "docs/performance.md").read_text())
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
@pytest.mark.timeout(400)
def test_the_parts_run():
    """But for those that take long to set up.  This version stands in for an earlier one."""
    parts = [
        part for part in bench.PARTS if part not in ("book", "go", "distance", "drop_copy", "etcd", "exchange_core")
    ]
    command = [sys.executable, "-m", "benchmarks", "--quick", "--beside", ROOT, *parts]
    printed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout
    assert re.findall(r"^(\w+)\n\| ", printed, re.MULTILINE) == parts
    assert printed.count(f"| {ROOT.name} | % of that |") == 5
    for _, _, (row, _) in pages.HEADLINES.values():
        assert re.search(rf"^\| {row} \| [1-9]", printed, re.MULTILINE)
