"""The programs of docs/store.md run on its three nodes, print what the page says, and have no type error."""

import os
import re
import subprocess
import sys

import pytest
from tests.docs.page_blocks import ROOT, blocks_of
from tests.docs.test_library_page import TIMEOUT_S, wait_for_nodes

from matchengine.cluster.processes import free_addresses

BLOCKS = [block for block in blocks_of(ROOT / "docs" / "store.md") if block.language == "python"]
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
