"""The Java libraries of tests, which Maven copies into ``build``.  As a program, it fetches those of its arguments."""

import fcntl
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

BUILD = Path(__file__).resolve().parents[2] / "build"
COPY = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"


def fetch(sources: Path) -> Path:
    """The directory with what the pom.xml in ``sources`` names, copied by one process; raises CalledProcessError."""
    fetched = BUILD / sources.name
    fetched.mkdir(parents=True, exist_ok=True)
    with (fetched / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        wanted = (sources / "pom.xml").read_text()
        done = fetched / "pom.xml"
        if not done.exists() or done.read_text() != wanted:
            for outdated in fetched.glob("*.jar"):
                outdated.unlink()
            command = ["mvn", "-q", "-B", "-f", str(sources), COPY, f"-DoutputDirectory={fetched}"]
            subprocess.run(command, check=True, capture_output=True, text=True)
            done.write_text(wanted)
    return fetched


def libraries(sources: Path) -> Path:
    """As :func:`fetch`; without Java a test is skipped."""
    reason = f"Java or Maven is not installed; they run {sources.name}"
    if shutil.which("java") and shutil.which("mvn"):
        try:
            return fetch(sources)
        except subprocess.CalledProcessError as error:
            reason = f"Maven cannot fetch {sources.name}: {error.stdout[-500:]}{error.stderr[-500:]}"
    return pytest.skip(reason)


def command_of(program: Path) -> list[str]:
    """The command of a source file beside a pom.xml."""
    # It runs for seconds only, which the second compiler and other collectors would not repay.
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
    return ["java", *options, "-cp", f"{libraries(program.parent)}/*", str(program)]


if __name__ == "__main__":
    for name in sys.argv[1:]:
        fetch(Path(name))
