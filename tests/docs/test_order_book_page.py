"""The programs of the order book's guide continue each other, and print what the page says."""

import pytest
from tests.docs.page_blocks import ROOT, blocks_of

from missing import require_packages

#: The recordings that the guide reads.
FILES = {
    "AMZN_2012-06-21_34200000_57600000_message_5.csv": (
        "34200,1,1,10,2230000,1\n36001,1,2,5,2230000,1\n36002,4,1,10,2230000,1\n36002,4,2,5,2230000,1\n"
    ),
    "AMZN_2012-06-21_34200000_57600000_orderbook_5.csv": "".join(
        f"9999999999,0,2230000,{size}\n" for size in (10, 15, 5, 0)
    ),
}


@pytest.mark.ci
def test_the_guide_runs(tmp_path, monkeypatch, capsys):
    require_packages("pandas", "matplotlib")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MPLBACKEND", "agg")
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    names = {}
    for block in blocks_of(ROOT / "docs/guides/order-book.md"):
        exec(block.text, names)
        assert capsys.readouterr().out.strip() == block.output.strip()
    assert len(names["frame"]) > 1000
    assert names["shares_ahead"] == 10
    assert names["my_fills"].quantity.tolist() == [5]
    assert (tmp_path / "prices.png").exists()
