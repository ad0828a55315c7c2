"""Runs the README's Python programs, with the sources here or with an installed package."""

import subprocess

from tests.docs.page_blocks import ROOT, blocks_of

from matchengine.cluster.processes import free_addresses

PROGRAMS = [block for block in blocks_of(ROOT / "README.md") if block.language == "python" and not block.mark]


def output_of(program, python, directory, sources=""):
    """What the program prints; it must end without an error."""
    (address,) = free_addresses(1)
    (directory / "program.py").write_text(program.text.replace("127.0.0.1:7001", address))
    return subprocess.check_output(
        [python, "program.py"], cwd=directory, env={"PYTHONPATH": sources}, text=True, timeout=200
    )
