"""Error messages that the pages show are those of the program; ``...`` stands for the rest of one."""

from pathlib import Path

import pytest
from tests.docs.page_blocks import run_by

from command_line import run_here
from matchengine import Entry
from matchengine.errors import MachineError, StorageError
from matchengine.replication.contracts.state_machine import answers_of
from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import HardState
from matchengine.replication.storage.storage import open_storage


def test_the_examples_of_style(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (block,) = run_by(__file__, "docs/internals/style.md")
    option, file = block.text.splitlines()
    assert option in run_here("replay", "any", "--format", "flash", "--nodes", 0, "--window", 1).err
    storage = open_storage(Path("data/a"), "a")
    storage.perform([Write(1, hard_state=HardState(4, "a"))])
    storage.close()
    Path("data/a/stable").unlink()
    with pytest.raises(StorageError) as raised:
        open_storage(Path("data/a"), "a")
    assert file.removesuffix("...") in str(raised.value)


def test_the_error_of_a_state_machine():
    class Store:
        def apply(self, _entries):
            raise KeyError("colour")

    (block,) = run_by(__file__, "docs/guides/library-cluster.md")
    with pytest.raises(MachineError) as raised:
        answers_of(Store(), [Entry(12, 1)])
    assert str(raised.value).startswith(block.text.partition(" stops: ")[2].removesuffix("...\n"))
