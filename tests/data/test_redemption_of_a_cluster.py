"""What is read or archived after a redemption still has the retired asset and its market, by their names."""

import pyarrow.parquet as pq
import pytest

from command_line import run_here
from matchengine import data
from matchengine.sync import ExchangeReader
from matchengine.testing import Venue
from money_story import REDEEMED, tell_redemption_story

pytestmark = pytest.mark.ci


@pytest.fixture(scope="module")
def venue():
    with Venue("[venue]") as shared:
        tell_redemption_story(shared.address)
        yield shared


def redeemed_in(table):
    rows = [row for row in table.to_pylist() if row["kind"] == "redemption"]
    assert {row["source"] for row in rows} == {"RAIN"}
    return sorted((row["account"], row["asset"], row["amount"]) for row in rows)


def test_frames_and_statements_name_the_redemption(venue):
    with ExchangeReader(venue.address) as reader:
        assert redeemed_in(data.movements(reader, all_accounts=True)) == REDEEMED
        assert redeemed_in(data.movements(reader, asset="RAIN")) == [(1, "RAIN", -4)]
        lines = data.statement(reader).select(["asset", "redemptions", "closing"]).to_pylist()
        assert [(line["asset"], line["redemptions"], str(line["closing"])[:4]) for line in lines] == [
            ("EUR", 4, "11.6"),
            ("RAIN", -4, "0.00"),
        ]
        assert data.executions(reader)["symbol"].to_pylist() == ["RAIN"]


def test_an_archive_that_begins_afterwards_has_the_redemption(venue, tmp_path):
    for what in ("", "--account 1"):
        done = run_here("archive", *what.split(), "--dir", tmp_path, "--once", "--addresses", venue.address)
        assert done.code == 0, done.err
    assert redeemed_in(pq.read_table(tmp_path / "all/movements")) == REDEEMED
    assert redeemed_in(pq.read_table(tmp_path / "movements/1")) == REDEEMED[:2]


@pytest.mark.parametrize("command", ["movements", "statement", "actions --from 1970-01-02"])
def test_commands_name_the_redemption(venue, command):
    done = run_here(*command.split(), "--addresses", venue.address)
    assert done.code == 0, done.out + done.err
    assert "rede" in done.out.lower()
    assert "RAIN" in done.out
