"""The clusters with which benchmarks compare two versions."""

import asyncio
import subprocess

import pytest
from benchmarks.cluster import running_cluster

from matchengine.errors import ClusterError


@pytest.mark.integration
def test_the_nodes_of_another_checkout_run_its_program(tmp_path, monkeypatch):
    monkeypatch.setattr(subprocess, "Popen", subprocess.Popen.__base__)  # a fork would have this program already
    package = tmp_path / "src" / "matchengine"
    (package / "cli").mkdir(parents=True)
    (package / "__init__.py").touch()
    (package / "cli" / "main.py").write_text("raise SystemExit('the other version')")

    async def start():
        async with running_cluster(1, checkout=tmp_path):
            pass

    with pytest.raises(ClusterError, match="the other version"):
        asyncio.run(start())
