"""Three nodes of the word tracker under a hammer that must not notice who leads."""

import re

import pytest
from num2words import num2words
from words_cluster import until

pytestmark = pytest.mark.ci

TIMEOUT_S = 90
MAX_ATTEMPTS = 5
WORDS = 600
REPORT = re.compile(r"([\d,]+) words in [\d.]+ s: [\d,]+/s, p50 [\d.]+ ms, p99 [\d.]+ ms, \d+ retries\n")


def multi(nodes):
    """The nodes as one target."""
    return "multi:///" + ",".join(node.address for node in nodes)


def best(count):
    words = {num2words(number, lang="nl") for number in range(1, count + 1)}
    return sorted(words, key=lambda word: (-len(word.encode()), word.encode()))[:3]


def leader_of(nodes):
    """Asks until there is one: elections come when a machine is busy."""
    return until(lambda: next((node for node in nodes if node.serves("Example")), None), "a node leads")


def until_in_flight(node, words):
    """Each read waits for a quorum, so this asks no more often than the cluster can answer."""
    first = node.read().read_at_index
    while node.read().read_at_index < first + words:
        pass


def finished(hammer, count):
    out, err = hammer.communicate(timeout=TIMEOUT_S)
    assert (hammer.returncode, err) == (0, "")
    assert REPORT.match(out)[1] == f"{count:,}"
    return out.splitlines()[-1]


def while_it_hammers(start, act, count):
    """``act`` while a hammer sends ``count`` words; once more where a busy machine let the hammer finish first."""
    for _ in range(MAX_ATTEMPTS):
        hammer = start()
        act()
        was_in_flight = hammer.poll() is None
        said = finished(hammer, count)
        if was_in_flight:
            return said
    raise AssertionError(f"{MAX_ATTEMPTS} hammers were faster than what was to happen meanwhile")


def test_the_session_of_the_original(words_nodes, raftadmin, start_hammer, tmp_path):
    """As its README has it: two members, a hammer in the background, another leader meanwhile; then one is killed."""
    first, second, third = words_nodes
    everybody = multi(words_nodes)
    raftadmin(first.address, "add_voter", second.id, second.address, 0)
    raftadmin("--leader", multi(words_nodes[:2]), "add_voter", third.id, third.address, 0)
    before = int(leader_of(words_nodes).stats()["term"])

    def transfer_leadership():
        until_in_flight(leader_of(words_nodes), 20)
        raftadmin("--leader", everybody, "leadership_transfer")

    said = while_it_hammers(lambda: start_hammer(everybody, "--count", str(WORDS)), transfer_leadership, WORDS)
    assert said.split(": ")[1].split()[0] == best(WORDS)[0]

    answers = [node.read() for node in words_nodes]
    for answer in answers:
        # A word whose first sending had an unknown outcome may be there twice.
        assert list(answer.best_words) == list(answers[0].best_words)
        assert set(answer.best_words) <= set(best(WORDS))
    assert int(leader_of(words_nodes).stats()["term"]) > before
    assert {each.name for each in tmp_path.iterdir() if each.suffix != ".log"} == {"nodeA", "nodeB", "nodeC"}

    killed = []

    def kill_the_leader():
        for node in killed:
            node.start()
        leader = leader_of(words_nodes)
        until_in_flight(leader, 20)
        leader.end()
        killed[:] = [leader]

    while_it_hammers(lambda: start_hammer(everybody, "--count", str(WORDS), "--workers", "4"), kill_the_leader, WORDS)


def test_a_hammer_without_a_name_to_go_to_says_so(start_hammer):
    hammer = start_hammer("multi:///localhost")
    out, err = hammer.communicate(timeout=TIMEOUT_S)
    assert (hammer.returncode, out) == (1, "")
    assert "'localhost' is not of the form host:port" in err
