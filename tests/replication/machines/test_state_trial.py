"""A node tries its state soon after its first commands, while that is cheap, and only warns."""

from collections import deque
from typing import Any

import pytest
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import Machine
from matchengine.replication.host import state_trial
from matchengine.replication.machines.sizes import is_small


class Diary(Machine[str, int]):
    title: str = ""
    pages: list[Any] = []

    def execute(self, text):
        self.title = None if text == "untitled" else text
        return len(self.pages)


def warnings(caplog):
    return [each.getMessage() for each in caplog.records if each.name == state_trial.logger.name]


def snapshot_faults(caplog):
    return [text for text in caplog.messages if "takes no snapshot" in text]


async def run_once(cluster, machine, command, **settings):
    [node] = await cluster.start(machine=machine, bootstrap=True, **settings)
    async with node.client() as client:
        await client.apply(command)
    await node.stop()
    await node.wait_stopped()


@on_each_backend
async def test_a_running_node_warns_once_also_of_a_later_command_and_serves(single, settings, caplog):
    [node] = await single.start(machine=Diary, bootstrap=True, **settings)
    async with node.client() as client:
        await client.apply("spring")
        await until(lambda: node._raft._host._trial._tried_index, "a trial has passed")
        assert warnings(caplog) == []
        await client.apply("untitled")
        await until(lambda: warnings(caplog), "the node warns")
        assert await client.apply("untitled") == 0
    status = await node.status()
    assert (status.snapshot_index, status.snapshot_fault) == (0, "")
    await node.stop()
    [message] = warnings(caplog)
    assert ".title" in message


@on_each_backend
async def test_a_program_that_ends_before_the_first_trial_is_warned_at_the_stop(single, settings, caplog, monkeypatch):
    monkeypatch.setattr(state_trial, "_PAUSES_S", (3600,))
    await run_once(single, Diary, "untitled", **settings)
    [message] = snapshot_faults(caplog)
    assert ".title" in message


async def test_a_changed_class_attribute_is_named_in_the_first_run(single, caplog):
    class Forgetful(Machine[str, None]):
        words = []

        def execute(self, word):
            self.words.append(word)

    await run_once(single, Forgetful, "spring")
    assert "Forgetful.words" in snapshot_faults(caplog)[0]


async def test_a_large_state_is_not_tried(single, caplog):
    [node] = await single.start(machine=lambda: Diary(pages=[0] * 50_000), bootstrap=True)
    async with node.client() as client:
        await client.apply("untitled")
    await until(lambda: node._raft._host._trial._has_ended, "the trials have ended")
    assert warnings(caplog) == []


async def test_the_trials_end_when_they_have_used_up_their_time(single, caplog, monkeypatch):
    monkeypatch.setattr(state_trial, "_MAX_TIME_S", -1)
    [node] = await single.start(machine=Diary, bootstrap=True)
    async with node.client() as client:
        await until(lambda: node._raft._host._trial._tried_index, "a trial has passed")
        await client.apply("untitled")
    await node.stop()
    assert warnings(caplog) == []


async def test_a_programs_own_snapshot_is_not_tried(single):
    class Own(Diary):
        def snapshot(self):
            return super().snapshot()

    assert single.make("a", Own(), bootstrap=True)._raft._host._trial is None


def containing_itself():
    pages = []
    pages.append(pages)
    return pages


@pytest.mark.parametrize(
    ("pages", "expected"),
    [
        ([{"ann": (1, "a" * 1000)}] * 100, True),
        (containing_itself(), True),
        ([{"ann": deque(range(50_000))}], False),
        ([list(range(300))] * 300, False),
        ([b"a" * 10_000_000], False),
    ],
    ids=["few", "circle", "nested", "shared", "long"],
)
def test_the_size_counts_what_a_snapshot_would_write(pages, expected):
    assert is_small(Diary(pages=pages)) is expected
