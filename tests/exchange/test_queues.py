"""The sorted queues of the reference book, against a list that is sorted for every question."""

import random

import pytest

from matchengine.exchange.reference import queues


@pytest.mark.parametrize("seed", range(3))
def test_queues_are_a_stable_sort_by_key(seed, monkeypatch):
    monkeypatch.setattr(queues, "_BLOCK", 4)
    chance, tested, model = random.Random(seed), queues.Queues(), []
    for name in range(600):
        # It grows at first, and then runs empty.
        if model and chance.random() < name / 500:
            tested.remove(*model.pop(chance.randrange(len(model))))
        else:
            key = chance.randint(-30, 30)
            tested.add(key, name, name)
            model = sorted([*model, (key, name)])
        names, after = [each for _, each in model], chance.randint(-31, 31)
        assert list(tested) == names
        assert (tested.first_key(), tested.first()) == (model[0] if model else (0, None))
        assert list(tested.ordered_keys(after)) == sorted({key for key, _ in model if key > after})
        assert list(tested.at(after)) == [each for key, each in model if key == after]
        if model:
            place = chance.randrange(len(model))
            assert list(tested.after(*model[place])) == names[place + 1 :]
