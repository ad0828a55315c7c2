"""The programs of the order book's guide continue each other, and print what the page says."""

import pytest
from tests.docs.page_blocks import ROOT, blocks_of

from missing import require_packages


@pytest.mark.ci
def test_the_guide_runs(tmp_path, monkeypatch, capsys):
    require_packages("pandas", "matplotlib")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MPLBACKEND", "agg")
    names = {}
    for block in blocks_of(ROOT / "docs/guides/order-book.md"):
        exec(block.text, names)
        assert capsys.readouterr().out.strip() == block.output.strip()
    assert len(names["frame"]) > 1000
    assert (tmp_path / "prices.png").exists()
