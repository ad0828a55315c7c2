"""Blocks of a page, run in one shell as if a reader typed them."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.docs.page_blocks import ROOT, Block

from matchengine.cluster.processes import free_addresses

PRELUDE = Path(__file__).with_name("page_session.bash")
ADDRESS = re.compile(r"\b(?:\d+\.\d+\.\d+\.\d+|localhost):\d+\b")
FIRST = "127.0.0.1:50051"


class PageSession:
    """Blocks as one script in ``directory``.  What they start runs until ``end``.

    ``addresses`` has the real ones of those that a cluster has already; others get a free port.  ``last`` has lines
    behind the blocks.
    """

    def __init__(self, blocks: list[Block], directory: Path, addresses: dict[str, str], last: str) -> None:
        self.last = last
        self.blocks = blocks
        self.directory = directory
        shown = {FIRST, *ADDRESS.findall("".join(block.text for block in self.blocks))} - addresses.keys()
        self.addresses = {**addresses, **dict(zip(sorted(shown), free_addresses(len(shown)), strict=True))}
        self.fix_address, web_address = free_addresses(2)
        for target in (ROOT / "ops", ROOT / "examples", ROOT / "tests"):
            (directory / target.name).symlink_to(target)
        (directory / ".venv").symlink_to(sys.prefix)
        program = directory / "matchengine"
        program.write_text(f'#!/bin/sh\nexec {sys.executable} -m matchengine.cli.main "$@"\n')
        program.chmod(0o755)
        self.shell = subprocess.Popen(
            ["bash", "-c", self.script()],
            cwd=directory,
            env={
                **os.environ,
                "PYTHONPATH": f"{ROOT / 'src'}:{ROOT / 'examples'}",
                "PYTHONUNBUFFERED": "1",
                "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"])),
                "HOME": str(directory),
                "MATCHENGINE_ADDRESSES": self.addresses[FIRST],
                "program": str(program),
                "python": sys.executable,
                "command_server": str(PRELUDE.with_name("command_server.py")),
                "fix_address": self.fix_address,
                "web_address": web_address,
            },
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def script(self) -> str:
        """One script, so that blocks can use variables and jobs of those before them."""
        parts = [PRELUDE.read_text()]
        for number, block in enumerate(self.blocks):
            text = self.with_real_addresses(block.text)
            if block.language == "python":
                (self.directory / f"{number}.py").write_text(text)
                # A program whose output is shown ends; another may run until Ctrl-C.
                text = f"{'' if block.output else 'in_a_terminal . '}{sys.executable} {number}.py\n"
            parts.append(f"{{\n{text}}} </dev/null >>{number}.out 2>>{number}.err\necho {number}\n")
        return "".join([*parts, self.with_real_addresses(self.last), "read -r || true\n"])

    def with_real_addresses(self, text: str) -> str:
        return ADDRESS.sub(lambda shown: self.addresses[shown[0]], text)

    def printed(self, place: int) -> str:
        """What the block at this place of the list has printed."""
        return (self.directory / f"{place % len(self.blocks)}.out").read_text()

    def check(self) -> None:
        """Wait for the end of each block, and compare what it has printed."""
        for number, block in enumerate(self.blocks):
            done = self.shell.stdout.readline()
            printed = self.printed(number)
            errors = (self.directory / f"{number}.err").read_text()
            assert done, f"{block.page}:{block.line} has failed:\n{printed}\n{errors}"
            for shown, real in self.addresses.items():
                printed = printed.replace(real, shown)
            assert says(printed, block), f"{block.page}:{block.line} has printed:\n{printed}"

    def end(self) -> None:
        """Close the terminal."""
        with self.shell:
            self.shell.stdin.close()


def says(printed: str, block: Block) -> bool:
    """Whether a block has printed what its page says; in an example, figures may be others."""
    if block.is_example:
        return {word for word in block.output.split() if word.isalpha()} <= set(printed.split())
    return not block.output or comparable(printed) == comparable(block.output)


def comparable(text: str) -> str:
    """The text without times, and without spaces at the ends of lines, where tables have them."""
    return "\n".join(line.rstrip() for line in re.sub(r"\d\d:\d\d:\d\d\.\d+", "time", text).splitlines())
