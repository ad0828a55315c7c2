"""The programs of docs/guides/store.md run on its three nodes, print what the page says, and have no type error."""

import asyncio
import os
import re
import subprocess
import sys

import pytest
from tests.docs.page_blocks import ROOT, blocks_of, run_by
from tests.docs.test_library_page import TIMEOUT_S, run_process, wait_for_nodes

from matchengine import Node, NodeConfig, RejectedError, restore
from matchengine.cluster.processes import free_addresses
from matchengine.store import Store, StoreClient

BLOCKS = [block for block in blocks_of(ROOT / "docs/guides/store.md") if block.language == "python"]
FILES = {block.text.split()[1]: block for block in BLOCKS}
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(ROOT / "src"), "MYPYPATH": str(ROOT / "src")}


@pytest.mark.ci
def test_the_programs_print_what_the_page_says(tmp_path):
    here = dict(zip(re.findall(r"[\d.]+:\d+", FILES["node.py"].text), free_addresses(3), strict=True))
    for name, block in FILES.items():
        (tmp_path / name).write_text(re.sub(r"[\d.]+:\d+", lambda found: here[found[0]], block.text))

    def output(*arguments):
        options = {"cwd": tmp_path, "env": ENVIRONMENT, "timeout": TIMEOUT_S}
        done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, check=False, **options)
        assert (done.returncode, done.stderr) == (0, ""), done.stdout
        return done.stdout

    nodes = [subprocess.Popen([sys.executable, "node.py", name], cwd=tmp_path, env=ENVIRONMENT) for name in "abc"]
    try:
        wait_for_nodes(*here.values())
        for name in [*FILES][1:]:
            assert output(name) == FILES[name].output
    finally:
        for node in nodes:
            node.kill()
            node.wait()
    output("-m", "mypy", "--strict", *FILES)


@pytest.mark.ci
async def test_a_restored_store_has_its_keys_and_repeats_no_token(tmp_path, monkeypatch):
    old, new = free_addresses(2)
    (block,) = run_by(__file__, "docs/guides/library-cluster.md")
    back_up, restore_line = block.changed({"127.0.0.1:7001": old, "127.0.0.1:7004": new}).text.splitlines()

    async def run(line):
        done = await asyncio.to_thread(run_process, *line.split()[1:])
        assert done.returncode == 0, done.stderr

    monkeypatch.chdir(tmp_path)
    first = Node(NodeConfig("a", old, tmp_path / "data-a", bootstrap=True), Store())
    async with first, StoreClient(old, timeout_s=TIMEOUT_S) as store:
        await store.put("colour", "red")
        await store.put("guest", "here", lease=await store.grant(ttl_s=3600))
        async with store.lock("report", ttl_s=3600) as held:
            await run(back_up)
        tokens = [held.token]
        await store.put("colour", "lost")
        async with store.lock("report", ttl_s=3600) as held:
            tokens.append(held.token)

    # Each restored cluster is lost as well, and the same backup is all that there is.
    for directory in ("data-d", "data-python", "data-again"):
        config = NodeConfig("d", new, tmp_path / directory)
        if directory == "data-python":
            restore("store.backup", config, Store())
        else:
            await run(restore_line.replace(" data-d", f" {directory}"))
        restored = Node(config, Store())
        async with restored, StoreClient(new, timeout_s=TIMEOUT_S) as store:
            assert [found.value for found in await store.get_prefix("")] == ["red", "here"]
            async with store.lock("report", ttl_s=3600, timeout_s=0) as held:
                assert held.token > max(tokens)
                await store.put("colour", "blue", fence=held.token)
                for token in tokens:
                    with pytest.raises(RejectedError, match=f"fence: {token} "):
                        await store.put("colour", "late", fence=token)
            tokens.append(held.token)
