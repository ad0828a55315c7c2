"""A unit test gets the result that a command declares, and fails if ``execute`` returns another."""

from typing import Literal

import pytest
from msgspec import Struct

from matchengine import Machine, MachineError, Returns
from matchengine.testing import CheckedMachine


class Job(Struct):
    id: int


class Worker(Struct):
    id: int
    name: str


class Claim(Struct, Returns[Job | None]):
    answer: Literal["job", "nothing", "number", "worker"]


class Queue(Machine[Claim, object]):
    def execute(self, command):
        return {"job": Job(1), "nothing": None, "number": 1, "worker": Worker(1, "ann")}[command.answer]


def test_a_result_has_the_type_that_its_command_declares():
    queue = CheckedMachine(Queue())
    assert queue.apply(Claim("job")) == Job(1)
    assert queue.apply(Claim("nothing")) is None


@pytest.mark.parametrize(("answer", "text"), [("number", "got `int`"), ("worker", "lacks the field.*name")])
def test_another_result_fails(answer, text):
    with pytest.raises(MachineError, match=f"Claim has run, but its result does not have the declared type.*{text}"):
        CheckedMachine(Queue()).apply(Claim(answer))
