"""``make bench`` measures what its page says, and writes the pages whole or not at all."""

import asyncio
import re
import shutil
import subprocess
import sys

import pytest
from benchmarks import __main__ as bench
from benchmarks import flow, pages, releases
from tests.docs.page_blocks import ROOT

from matchengine.exchange.codec import CommandType, unpack_batch
from matchengine.exchange.layout import MAX_BATCH_BYTES
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import Reason


@pytest.mark.parametrize(("name", "level"), [(flow.WITHOUT_BALANCES, 6), (flow.VENUE, NEWEST_LEVEL)])
def test_the_flow_of_a_venue_uses_its_features_and_breaks_no_rule(name, level):
    *batches, last = flow.generated_flow(5_000).batches[name]
    assert max(map(len, batches)) <= MAX_BATCH_BYTES
    assert {len(unpack_batch(batch)) for batch in [*batches, last]} == {flow.BATCH}
    venue = MatchingEngine(level=level)
    for batch in [*flow.settings(name), *batches]:
        venue.execute(batch, 0)
    assert set(venue.reasons()) == {Reason.UNKNOWN_ORDER, Reason.IOC_REMAINDER, Reason.SELF_TRADE_PREVENTED}
    news = [command for batch in batches for command in unpack_batch(batch) if command.type == CommandType.NEW]
    resting = [new for new in news if venue.order(new.account, new.cl_ord_id)]
    assert all(venue.text_id(new.account, new.cl_ord_id).startswith("ORD-") for new in resting)
    assert any(new.attributes and new.attributes.stop_price for new in resting)
    assert any(new.attributes and new.attributes.display_quantity for new in resting)
    for instrument in flow.VENUE_INSTRUMENTS:
        positions = filter(None, (venue.position(account, instrument) for account in flow.ACCOUNTS))
        assert any((position.quote_fees if name == flow.VENUE else position.fees) > 0 for position in positions)
    venue.execute(last, 0)
    assert venue.totals()[0] == 0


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


def test_one_part_is_written_with_its_own_conditions(tmp_path, monkeypatch, capsys):
    async def part(_plan):
        yield "a row", {"calls/s": 7}

    names = ("docs/performance.md", "docs/scaling.md", "README.md")
    (tmp_path / "docs").mkdir()
    for name in names:
        shutil.copy(ROOT / name, tmp_path / name)
    monkeypatch.setattr(bench, "ROOT", tmp_path)
    monkeypatch.setattr(bench, "full_flow", lambda _data: flow.generated_flow(0))
    monkeypatch.setattr(bench, "run", asyncio.run)
    monkeypatch.setitem(bench.PARTS, "store", part)
    bench.main(["store", "--rounds", "2", "--write"])
    before, after = ({n: b for name in names for n, b in blocks_of(root / name).items()} for root in (ROOT, tmp_path))
    assert [name for name in before if before[name] != after[name]] == ["store"]
    assert "| a row | 7.0 (7.0 to 7.0) |\n\nMeasured on " in after["store"] and "Rounds: 2." in after["store"]
    with pytest.raises(SystemExit, match="2"):
        bench.main(["fix", "--write"])
    assert "the README quotes the part 'fix'" in capsys.readouterr().err


def blocks_of(page):
    return dict(re.findall(r"<!-- make bench: (\w+) -->(.*?)<!-- end -->", (ROOT / page).read_text(), re.DOTALL))


def test_the_pages_have_a_place_for_each_part():
    assert [*blocks_of("docs/scaling.md")] == [*bench.SCALING]
    assert [*blocks_of("docs/performance.md"), *bench.SCALING] == ["conditions", *bench.PARTS]


def test_the_readme_has_the_figures_of_the_page_for_both_backends():
    blocks, headlines = blocks_of("docs/performance.md"), blocks_of("README.md")["headlines"]
    for words, (part, _, rows) in pages.HEADLINES.items():
        cells = re.search(rf"\| {words} \|(.*)\|", headlines)[1].split("|")
        for row, cell in zip(rows, cells, strict=True):
            assert cell.split()[0] in re.search(rf"\| {row} \|(.*)", blocks[part])[1].split()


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
    assert printed.count("| % of the time without balances |") == 2
    for _, _, (row, _) in pages.HEADLINES.values():
        assert re.search(rf"^\| {row} \| [1-9]", printed, re.MULTILINE)
