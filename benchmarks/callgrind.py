"""The processor's instructions for batches in a node's state machine and journal, as callgrind counts them."""

import re
from collections import Counter
from pathlib import Path

from benchmarks.engines import fed
from benchmarks.flow import ROOT
from benchmarks.releases import Release
from matchengine.cluster.directories import work_directory

NEEDS_VALGRIND = "needs `tests/install.sh valgrind`"
_PASS = str(ROOT / "benchmarks" / "machine_pass.py")
_OPTIONS = ("--instr-atstart=no", "--dump-before=getppid", "--compress-strings=no", "--compress-pos=no")
#: What Cython puts before a name, such as __pyx_f_11matchengine_8exchange_6kernel_, and gcc behind it.
_DECORATION = re.compile(r"^__pyx_\w+?_11matchengine_(8exchange_6kernel|5venue_7journal)_\d+|[.'].*")


async def machine_profile(release: Release, settings: list[bytes], batches: list[bytes]) -> Counter[str]:
    """The instructions of each function for the batches, but not for the settings."""
    with work_directory(None) as directory:
        command = release.python(_PASS, str(len(settings)), str(directory), "--counted")
        at = command.index(release.interpreter)
        command[at:at] = under_callgrind(directory)
        if not (await fed(command, settings + batches))["trades"]:
            raise RuntimeError(f"{release.name} has made no trade, so it has refused the batches")
        return counted_profile(directory, 1)


def under_callgrind(directory: Path) -> list[str]:
    """The arguments of ``env`` that precede a Python whose counts go to the directory."""
    output = f"--callgrind-out-file={directory}/counts"
    return ["PYTHONHASHSEED=0", "valgrind", "--quiet", "--tool=callgrind", output, *_OPTIONS]


def counted_profile(directory: Path, number: int) -> Counter[str]:
    """The profile between a pair of calls of getppid; the first pair has the number 1."""
    return read_profile((directory / f"counts.{2 * number}").read_text())


def read_profile(text: str) -> Counter[str]:
    """The instructions of each function without those of its callees.  Those without a name count as one per file."""
    profile = Counter[str]()
    file = function = ""
    lines = iter(text.splitlines())
    for line in lines:
        key, _, value = line.partition("=")
        if key == "ob":
            file = Path(value).name.partition(".")[0]
        elif key == "fn":
            function = "(no name)" if value.startswith("0x") else _DECORATION.sub("", value)
        elif key == "calls":
            next(lines)  # the instructions of the callee
        elif line[:1].isdigit():
            profile[f"{file}:{function}"] += int(line.split()[1])
    return profile
