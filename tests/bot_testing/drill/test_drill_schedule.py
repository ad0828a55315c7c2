"""The seed alone decides a drill's faults."""

import pytest

from matchengine.bot_testing.drill.schedule import parse_kinds, plan_faults
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind, proxy_fault

ALL = set(DrillFaultKind)


def test_every_schedule_has_each_kind_and_both_forms_of_a_lost_answer():
    for seed in range(1, 50):
        faults = plan_faults(seed, ALL)
        assert {fault.kind for fault in faults} == ALL
        assert sorted(fault.has_error for fault in faults if fault.kind == "lost-answer") == [False, True]
        assert all(3 <= abs(fault.percent) <= 10 for fault in faults if fault.kind == "price-gap")


def test_a_seed_repeats_its_schedule_and_seeds_differ():
    assert plan_faults(7, ALL) == plan_faults(7, ALL)
    assert {plan_faults(seed, ALL)[place].kind for seed in range(1, 50) for place in (0, 8, 11, 15, 16)} == ALL


def test_a_seed_of_the_release_begins_with_the_faults_that_it_had():
    faults = [(each.kind, each.calm_s, each.duration_s or each.percent) for each in plan_faults(7, ALL)]
    assert faults[:8] == [
        ("slow-answers", 1.1, 4),
        ("halt", 0.6, 3),
        ("rate-limit", 0.6, 6),
        ("killed-leader", 0.5, 0),
        ("lost-answer", 1.0, 2),
        ("price-gap", 1.4, -6),
        ("dropped-streams", 0.5, 0),
        ("lost-answer", 0.7, 2),
    ]


def test_a_choice_of_kinds_repeats_these_faults_of_the_whole_schedule():
    kinds = parse_kinds(["halt", "rate-limit"])
    assert plan_faults(7, kinds) == [fault for fault in plan_faults(7, ALL) if fault.kind in ("halt", "rate-limit")]


def test_an_unknown_kind_is_named_beside_the_known_ones():
    with pytest.raises(ValueError, match="--faults: 'flood' is not one of lost-answer, slow-answers"):
        parse_kinds(["halt", "flood"])


@pytest.mark.parametrize(
    ("name", "more", "words"),
    [
        ("halt", {}, "fault: 'halt' is not one of lost-answer, "),
        ("lost-answer", {"seconds": 1}, "seconds: 1 cannot be given for lost-answer"),
        ("rate-limit", {"seconds": 0}, "seconds: 0 is not above 0 "),
        ("clock-offset", {"seconds": 5}, "seconds: 5 is not above 1 and at most 4"),
        ("slow-answers", {"has_error": True}, "error: only lost-answer, .* not slow-answers"),
    ],
)
def test_a_single_fault_that_the_proxy_cannot_inject_is_refused(name, more, words):
    with pytest.raises(ValueError, match=words):
        proxy_fault(name, **more)
