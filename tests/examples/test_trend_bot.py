"""``examples/trend_bot.py`` with the blocks of docs/guides/real-history.md, on generated candles."""

import csv
import json
import os
import runpy
import shutil
import subprocess
import sys
import zipfile
from itertools import accumulate, pairwise
from pathlib import Path

import pytest
from tests.docs.page_blocks import ROOT, run_by

from git_history import PREVIOUS, RELEASES, files_at
from missing import require_packages
from tiers import nightly

#: 2024-03-01.
FIRST_MS = 1_709_251_200_000
HOUR_MS = 3_600_000
#: Of each hour.  After a rising past come a crash through the stop, a rally, and a fall that ends the trend.
CHANGES = [*[10] * 74, -2500, 0, 0, 3500, *[0] * 7, -1600, *[0] * 10]
CLOSES = [*accumulate(CHANGES, initial=60_000)]


def write_candles(path):
    """Hours instead of minutes, which take less time to play."""
    rows = [
        f"{FIRST_MS + hour * HOUR_MS},{first},{max(first, last) + 5},{min(first, last) - 5},{last},40,0,0,0,0,0,0\n"
        for hour, (first, last) in enumerate(pairwise(CLOSES))
    ]
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("candles.csv", "".join(rows))


@pytest.fixture(params=["today", *nightly([PREVIOUS])])
def importable_bot(request, monkeypatch, tmp_path_factory):
    """The bot of a release has to keep its result too."""
    examples = ROOT / "examples"
    if request.param in RELEASES:
        examples = files_at(RELEASES[request.param], tmp_path_factory, "examples")
    monkeypatch.syspath_prepend(examples)
    yield
    for module in ("trend_bot", "retries"):
        sys.modules.pop(module, None)


def holdings_after(fills):
    """USDT and BTC, computed from the sides, prices and quantities alone."""
    assert [side for side, _, _ in fills] == ["BUY", "SELL", "BUY", "SELL"]
    assert fills[1][1] == pytest.approx(CLOSES[72] * 0.97, abs=0.02), "the stop fills within the crash"
    usdt = 10_000 + sum(price * quantity * (0.999 if side == "SELL" else -1) for side, price, quantity in fills)
    coins = sum(quantity * (0.999 if side == "BUY" else -1) for side, _, quantity in fills)
    assert 0 <= coins < 0.00001
    return usdt, coins


@pytest.mark.ci
@pytest.mark.usefixtures("namespaces")
def test_the_guides_command_leads_from_a_file_to_a_report(tmp_path):
    require_packages("ccxt", "time_machine")
    command, _, _ = run_by(__file__, "docs/guides/real-history.md")
    write_candles(tmp_path / "BTCUSDT-1m-2024-03.zip")
    shutil.copy(ROOT / "examples/trend_bot.py", tmp_path / "bot.py")
    shutil.copy(ROOT / "examples/retries.py", tmp_path)
    script = "ip link set lo up && " + command.changed({" -- ": " --past 3d --json -- "}).text
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    variables = {"PATH": path, "BINANCE_API_KEY": "any", "BINANCE_SECRET": "text"}

    output = subprocess.check_output(["unshare", "--net", "sh", "-c", script], cwd=tmp_path, env=variables, timeout=120)

    report = json.loads(output)
    rows = csv.DictReader((tmp_path / "backtest/fills.csv").read_text().splitlines())
    fills = [(row["side"], float(row["price"]), float(row["quantity"])) for row in rows]
    usdt, coins = holdings_after(fills)
    assert float(report["final_equity"]) == pytest.approx(usdt + coins * CLOSES[-1], abs=0.01)
    assert float(report["fees"]) == pytest.approx(
        sum(price * quantity for _, price, quantity in fills) / 1000, abs=0.01
    )
    assert report["markets"] == {"BTCUSDT": {"first_price": str(CLOSES[72]), "last_price": str(CLOSES[-1])}}
    assert '"kinds":"bsbs"' in (tmp_path / "backtest/report.html").read_text()
    assert (report["doubts"], report["closed_trades"]) == ([], 2)


@pytest.mark.ci
@pytest.mark.usefixtures("importable_bot")
def test_the_guides_program_leads_from_a_file_to_a_result(tmp_path, monkeypatch, capsys):
    require_packages("ccxt")
    _, venue_file, program = run_by(__file__, "docs/guides/real-history.md")
    monkeypatch.chdir(tmp_path)
    write_candles(tmp_path / "BTCUSDT-1m-2024-03.zip")
    (tmp_path / "venue.toml").write_text(venue_file.text)
    (tmp_path / "replay.py").write_text(program.changed({"2024, 4, 1": f"2024, 3, {1 + len(CHANGES) // 24}"}).text)

    names = runpy.run_path("replay.py")

    usdt, _ = holdings_after([(fill.side.name, float(fill.price), float(fill.quantity)) for fill in names["fills"]])
    assert float(names["balances"]["USDT"].total) == pytest.approx(usdt, abs=0.01)
    assert [each for each in names["venue"].requests() if each.status != 200 and each.code != -2011] == []
    assert capsys.readouterr().out.startswith("4 fills,")
