"""Blocks of pages that need more than the tutorial's cluster: a program, a session, or less time."""

import json
import shutil

import pytest
from page_session import FIRST
from tests.docs.page_blocks import ROOT, blocks_of, run_by

from matchengine.sync import ExchangeClient
from waiting import until

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600)]


def test_sessions_are_closed_and_the_log_of_the_stopped_node_is_read(run_blocks, start_node, matchengine, tmp_path):
    _, show_log, close = run_by(__file__, "docs/guides/operations.md")
    node = start_node("nodeA", "--bootstrap").leads()
    with ExchangeClient(node.address, name="desk-7") as desk, ExchangeClient(node.address, name="other") as other:
        desk.add_instrument("ACME", "0.01", "1")
        other.add_instrument("OTHER", "0.01", "1")
        assert matchengine("submit", "ACME", "buy", 10, "--price", 9.95, "--id", 17, "--target", node.address).code == 0
        listed = ("session", "list", "--json", "--addresses", node.address)
        number = matchengine(*listed, "--name", "other").last["number"]
        run_blocks([close.changed({"4711": str(number)})], {FIRST: node.address})
        assert matchengine(*listed).out == ""
    node.stop()
    run_blocks([show_log.changed({"data/nodeA": str(tmp_path / "nodeA"), "1000": "1"})], {FIRST: node.address})


def test_a_node_starts_on_the_other_engine(run_blocks, go_programs, matchengine):
    (block,) = run_by(__file__, "docs/guides/engines.md")
    session = run_blocks([block])
    assert matchengine("instrument", "add", "ACME", "--addresses", session.addresses[FIRST]).code == 0
    assert "hashicorp" in (session.directory / "data" / "nodeA" / "node.json").read_text()


def test_certificates_are_converted_for_java(run_blocks):
    if not (shutil.which("keytool") and shutil.which("openssl")):
        pytest.skip("keytool or openssl is not installed")
    (make,) = [block for block in blocks_of(ROOT / "docs/guides/fix.md") if "cert ca" in block.text]
    session = run_blocks(
        [make.changed({"matchengine fix": "# matchengine fix"}), *run_by(__file__, "docs/guides/fix.md")]
    )
    assert {path.name for path in session.directory.glob("*.p12")} == {"alice.p12", "ca.p12"}


def block_with(text):
    """The one block of the pages about tests that has this text."""
    blocks = [*run_by(__file__, "docs/internals/testing.md"), *run_by(__file__, "docs/guides/fault-tests.md")]
    (block,) = (block for block in blocks if text in block.text)
    return block


@pytest.mark.nightly
def test_simulations_hold(run_blocks):
    block = block_with("--seconds 60")
    run_blocks([block.changed({"--seconds 60": "--seconds 1"})])


def test_the_longer_tests_pass(run_blocks):
    campaign, batches = block_with("--traces 200"), block_with("compared_histories")
    run_blocks([campaign.changed({"--traces 200": "--traces 2"}), batches.changed({"2000": "2"})])


def test_a_follower_logs_its_leader_as_json(start_node, matchengine):
    block, *_ = run_by(__file__, "docs/guides/operations.md")
    leader, follower = start_node("nodeA", "--bootstrap").leads(), start_node("nodeB", "--log", "json")
    until(follower.role, "the second node answers")
    assert matchengine("member", "add", "nodeB", follower.address, "--addresses", leader.address).code == 0
    shown = json.loads(block.changed({FIRST: leader.address}).text)
    lines = until(lambda: [line for line in follower.log.read_text().splitlines() if shown["event"] in line], "a line")
    logged = json.loads(lines[0])
    others = {"time": logged["time"], "term": logged["term"]}
    assert logged == shown | others | {"fields": shown["fields"] | {"term": logged["fields"]["term"]}}
