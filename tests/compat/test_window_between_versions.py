"""Commands at a real node of each release: only the previous release is served."""

import sys

import pytest
from exchange_under_test import COMMAND, Exchange, must

from git_history import PREVIOUS, RELEASES, program_at
from matchengine.cli.exits import Exit
from tiers import nightly_but_last

pytestmark = pytest.mark.ci

TOO_OLD = [release for release in RELEASES if release != PREVIOUS]
#: A session, a read, a query of the journal, a feed, and an exporter.
CLIENT_COMMANDS = [
    "instrument add ACME --tick 1 --lot 1",
    "book ACME",
    "executions --last 1",
    "watch ACME",
    "archive --dir archive",
]


@pytest.fixture
def exchange(tmp_path, tmp_path_factory, release):
    """A node of the release that leads."""
    program = ["env", f"PYTHONPATH={program_at(RELEASES[release], tmp_path_factory)}", sys.executable, *COMMAND[1:]]
    with Exchange(tmp_path) as exchange:
        node = exchange.start(f"node --id a --address {exchange.address} --data-dir data --bootstrap", program)
        exchange.until(exchange._leads, node)
        yield exchange


@pytest.mark.parametrize("release", nightly_but_last(TOO_OLD))
def test_an_old_node_is_refused_by_clients_and_shown_to_operators(exchange):
    for line in CLIENT_COMMANDS:
        refused = exchange.call(line)
        assert refused.code == Exit.ENVIRONMENT, line
        assert f"{exchange.address} is too old" in refused.err, line
        assert "stop all nodes" in " ".join(refused.err.split()), line
    assert exchange.address in exchange.call("cluster status").out


@pytest.mark.parametrize("release", [PREVIOUS])
def test_a_supported_node_serves_sessions_reads_and_queries(exchange):
    must(exchange.call("instrument add ACME --tick 1 --lot 1"))
    must(exchange.call("submit ACME buy 5 --price 17 --id 1"))
    must(exchange.call("submit ACME sell 2 --price 17 --id 1 --account 2"))
    (bid,) = must(exchange.call("book ACME --json")).last["bids"]
    assert (bid["price"], bid["quantity"]) == ("17", "3")
    (fill,) = must(exchange.call("executions --last 1 --json")).last["reports"]
    assert fill["last_qty"] == "2"
