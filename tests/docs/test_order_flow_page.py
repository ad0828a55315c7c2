"""The guide to recorded orders begins with a program that reads DBN."""

from tests.docs.page_blocks import run_by

from dbn_files import mbo, write_dbn


def test_the_first_program_gives_the_trades_of_its_instrument(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = ["R N - 0 0", "A A 4800.25 5 1", "T B 4800.25 2 0", "F A 4800.25 2 1", "C A 4800.25 2 1"]
    records = [mbo(row, instrument_id=number) for row in rows for number in (7, 17077)]
    write_dbn(tmp_path / "glbx-mdp3-20231225.mbo.dbn.zst", records)
    (block,) = run_by(__file__, "docs/guides/order-flow.md")
    names = {}
    exec(block.text, names)
    assert (names["trades"]["price"].tolist(), names["trades"]["quantity"].tolist()) == ([4800.25], [2])
