"""The Go programs that tests start, built when they are asked for; as a program, it builds those that CI needs."""

import fcntl
import subprocess
from collections import UserDict
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
MODULE = ROOT / "engines" / "hashicorp"
BUILT = ROOT / "build" / "engine"
#: The FIX client has a module of its own, so that the engine does not depend on its library.
FIX_MODULE = ROOT / "tests" / "interop" / "quickfixgo"
BOT_MODULE = ROOT / "tests" / "bots" / "gobinance"
MONITORING_MODULE = ROOT / "tests" / "integration" / "kubernetes" / "monitoring"


class GoPrograms(UserDict[str, Path]):
    """Directories of the programs by kind of node.

    ``go`` has all of them.  ``go-1.5.0`` has the word tracker and what reads its log, built against that version of
    HashiCorp Raft.  ``raftadmin-1.2.0`` has the one that raft-grpc-example has pinned all the time.
    ``quickfixgo`` has the FIX client, ``gobinance`` a bot for futures, and ``monitoring`` the check of the chart's
    objects for the Prometheus Operator.
    """

    def __missing__(self, kind: str) -> Path:
        name, _, version = kind.partition("-")
        if kind == "go":
            directory = build(BUILT, "./cmd/...", "github.com/Jille/raftadmin/cmd/raftadmin")
        elif name == "go":
            programs = ("./cmd/wordtracker", "./cmd/raftlog")
            directory = build(BUILT / f"v{version}", f"-modfile=versions/v{version}.mod", *programs)
        elif kind == "raftadmin-1.2.0":
            directory = build(BUILT / kind, "-modfile=versions/v1.6.0.mod", "github.com/Jille/raftadmin/cmd/raftadmin")
        elif kind == "quickfixgo":
            directory = build(BUILT / kind, ".", module=FIX_MODULE)
        elif kind == "gobinance":
            directory = build(BUILT / kind, ".", module=BOT_MODULE)
        elif kind == "monitoring":
            directory = build(BUILT / kind, ".", module=MONITORING_MODULE)
        else:
            raise KeyError(kind)
        self[kind] = directory
        return directory


def build(directory: Path, *arguments: str, module: Path = MODULE) -> Path:
    """``go build`` of ``module`` into ``directory``; one process at a time, and only once when nothing has changed."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        done = subprocess.run(
            ["go", "build", "-o", f"{directory}/", *arguments], cwd=module, capture_output=True, text=True, check=False
        )
    assert done.returncode == 0, done.stderr
    return directory


def module_directory(name: str) -> Path:
    """Where the sources of a module are that the FIX client needs."""
    command = ["go", "list", "-m", "-f", "{{.Dir}}", name]
    return Path(subprocess.run(command, cwd=FIX_MODULE, capture_output=True, text=True, check=True).stdout.strip())


if __name__ == "__main__":
    programs = GoPrograms()
    for kind in ("go", "go-1.6.0", "quickfixgo", "gobinance", "monitoring"):
        print(programs[kind])
