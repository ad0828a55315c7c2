"""Decisions of a route that the simulator reaches only with rare seeds."""

from matchengine.replication.client.reads.route import ReadRoute


def report_gap(route, starts):
    """Let the next node report its gap; returns that node, and the one to believe."""
    address = route.next_node() or (route.begin_round() and route.next_node())
    route.answered(address)
    route.lacks(address, 7, starts[address], 0)
    return address, route.judge_gap(address)


def test_a_member_that_appears_during_a_gap_is_not_believed_for_answering_last():
    starts = {"a": 10, "b": 20}
    route = ReadRoute([*starts], lambda: [*starts], 10, 0)
    assert [report_gap(route, starts) for _ in starts] == [("a", ""), ("b", "a")]
    starts["c"] = 30
    route.choose("c")
    assert report_gap(route, starts) == ("c", "a")


def test_the_node_that_keeps_most_is_not_asked_again_while_it_has_the_read():
    starts = {"a": 10, "b": 20}
    route = ReadRoute([*starts], lambda: [*starts], 10, 0)
    report_gap(route, starts)
    assert route.next_node() == "b"
    route.passed_over("b")
    assert route.next_node() == "a"
    route.failed("b", "")
    assert route.next_node() == ""
