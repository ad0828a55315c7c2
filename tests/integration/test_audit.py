"""The audit of running nodes, and a copy of the market as it was, exactly as in ``docs/guides/audit.md``."""

from datetime import UTC, datetime

import pytest
from tests.docs.page_blocks import run_by

from matchengine import BUY, SELL
from matchengine.sync import ExchangeClient, ExchangeReader
from waiting import until

pytestmark = pytest.mark.ci
COPY = "127.0.0.1:50098"


def trade(address):
    """Returns a time at which two offers rest, before a buyer comes, and when the better one would expire."""
    with ExchangeClient(address, account=2) as client:
        client.add_instrument("ACME", "0.01", "1")
        client.new_order("ACME", SELL, "100", "10.25", cl_ord_id="kept")
        end = int(datetime.now(UTC).timestamp() + 15) * 10**9
        client.new_order("ACME", SELL, "100", "10.20", cl_ord_id="brief", expire_time=end)
        moment = datetime.now(UTC)
        client.new_order("ACME", BUY, "150", "10.25", cl_ord_id="buyer")
    return moment, end


def ends_of_orders(address):
    with ExchangeReader(address, account=2) as reader:
        reports = reader.past_reports().reports
    return [(each.text_id, each.ord_status, each.cum_qty) for each in reports]


def test_a_copy_of_a_past_moment_trades_differently(tmp_path, start_node, matchengine, run_blocks):
    node, other = start_node("nodeA", "--bootstrap").leads(), start_node("nodeB")
    at_node = ("--addresses", node.address)
    moment, end = trade(node.address)
    until(other.role, "nodeB answers")
    assert matchengine("raftadmin", node.address, "add_nonvoter", "nodeB", other.address, "0").code == 0

    def hashing(*options):
        done = matchengine("audit", "--json", *options)
        assert done.code == 0, done.out + done.err
        return {each["owner"] for each in done.last["hashes"]}

    until(lambda: hashing("--node", "nodeA", *at_node) == {"node nodeA", "node nodeB"}, "both nodes are confirmed")
    assert "'nodeC' does not answer" in matchengine("audit", "--node", "nodeC", *at_node).err

    until(lambda: datetime.now(UTC).timestamp() > end / 1e9, "the brief order is due")
    whole, copy = run_by(__file__, "docs/guides/audit.md")
    page = run_blocks([whole, copy.changed({"14:03": moment.isoformat()})], {"127.0.0.1:50051": node.address})
    assert "at its start, orders expire" in page.printed(1)
    assert ends_of_orders(page.addresses[COPY]) == [("brief", "C", "0"), ("kept", "2", "100")]
    assert hashing("--addresses", page.addresses[COPY]) == {"node copy"}

    assert matchengine("backup", "--journal", tmp_path / "all.backup", *at_node).code == 0
    assert hashing(tmp_path / "all.backup") == {"the backup"}
    assert "the backup has no journal" in matchengine("audit", page.directory / "past.backup").err
