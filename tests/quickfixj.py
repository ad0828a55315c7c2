"""QuickFIX/J, which tests start as a foreign FIX client; ``python tests/quickfixj.py`` fetches it."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
SOURCES = ROOT / "tests" / "interop" / "quickfixj"
FETCHED = ROOT / "build" / "quickfixj"
#: This version needs fewer plugins of its own than Maven's default.
COPY = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"


def fetch() -> None:
    """Let Maven copy the libraries, one process at a time, unless they are there; CalledProcessError if it cannot."""
    FETCHED.mkdir(parents=True, exist_ok=True)
    with (FETCHED / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        wanted = (SOURCES / "pom.xml").read_text()
        done = FETCHED / "pom.xml"
        if not done.exists() or done.read_text() != wanted:
            command = ["mvn", "-q", "-B", "-f", str(SOURCES), COPY, f"-DoutputDirectory={FETCHED}"]
            subprocess.run(command, check=True, capture_output=True, text=True)
            done.write_text(wanted)


def java_command(program: str) -> list[str]:
    """The command of a program in SOURCES; without Java a test is skipped, or fails where Java is required."""
    reason = "Java or Maven is not installed; they run QuickFIX/J"
    if shutil.which("java") and shutil.which("mvn"):
        try:
            fetch()
        except subprocess.CalledProcessError as error:
            reason = f"Maven cannot fetch QuickFIX/J: {error.stdout[-500:]}{error.stderr[-500:]}"
        else:
            # It runs for seconds only, which the second compiler and other collectors would not repay.
            return [
                "java",
                "-XX:TieredStopAtLevel=1",
                "-XX:+UseSerialGC",
                "-cp",
                f"{FETCHED}/*",
                str(SOURCES / program),
            ]
    if os.environ.get("MATCHENGINE_REQUIRE_JAVA") == "1":
        pytest.fail(reason)
    pytest.skip(reason)


if __name__ == "__main__":
    fetch()
