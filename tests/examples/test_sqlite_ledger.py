"""The SQLite example, run twice in one directory."""

import pytest
from examples.sqlite_ledger import main

from matchengine.cluster.processes import free_addresses


@pytest.mark.ci
async def test_each_run_adds_one_deposit(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (address,) = free_addresses(1)
    await main(address)
    await main(address)
    assert capsys.readouterr().out == "100\n200\n"
