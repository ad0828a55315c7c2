"""The seed alone decides a drill's faults."""

import pytest

from matchengine.tools.drill.schedule import DrillFaultKind, parse_kinds, plan_faults

ALL = set(DrillFaultKind)


def test_every_schedule_has_each_kind_and_both_forms_of_a_lost_answer():
    for seed in range(1, 50):
        faults = plan_faults(seed, ALL)
        assert {fault.kind for fault in faults} == ALL
        assert sorted(fault.has_error for fault in faults if fault.kind == "lost-answer") == [False, True]
        assert all(3 <= abs(fault.percent) <= 10 for fault in faults if fault.kind == "price-gap")


def test_a_seed_repeats_its_schedule_and_seeds_differ():
    assert plan_faults(7, ALL) == plan_faults(7, ALL)
    assert {plan_faults(seed, ALL)[0].kind for seed in range(1, 50)} == ALL


def test_a_choice_of_kinds_repeats_these_faults_of_the_whole_schedule():
    kinds = parse_kinds(["halt", "rate-limit"])
    assert plan_faults(7, kinds) == [fault for fault in plan_faults(7, ALL) if fault.kind in ("halt", "rate-limit")]


def test_an_unknown_kind_is_named_beside_the_known_ones():
    with pytest.raises(ValueError, match="--faults: 'flood' is not one of lost-answer, slow-answers"):
        parse_kinds(["halt", "flood"])
