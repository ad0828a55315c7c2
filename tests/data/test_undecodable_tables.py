"""Each reader of tables names the cause if a file is no text."""

import pytest

from matchengine.cli.limits_file import read_limits
from matchengine.data import order_flow
from matchengine.errors import InputError
from matchengine.readers.recordings.lobster_rows import Messages
from matchengine.up.flows.candle_formats import open_table
from matchengine.up.flows.funding_file import read_rates
from matchengine.up.venue_file.roster import read_roster

READERS = {
    "orders": order_flow,
    "messages": Messages,
    "limits": read_limits,
    "candles": open_table,
    "funding": lambda path: read_rates([path]),
    "roster": lambda path: read_roster(path, range(1, 3)),
}


@pytest.mark.parametrize("text", ["calc_time,funding_rate\nZürich", '[[1],\n["Zürich"]]'], ids=["csv", "json"])
@pytest.mark.parametrize("kind", READERS)
def test_another_encoding_is_refused_with_its_line(tmp_path, kind, text):
    path = tmp_path / "table.csv"
    path.write_bytes(text.encode("cp1252"))
    with pytest.raises(InputError, match=r"table\.csv: line 2: the byte 0xfc is not UTF-8 text; save the file as"):
        READERS[kind](path)
