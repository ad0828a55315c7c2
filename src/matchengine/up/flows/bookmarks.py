"""The small files in which flows and indexes keep their place for the next start."""

import os
from pathlib import Path


def read_bookmark(path: Path) -> str:
    """The text of a bookmark; empty if there is none yet."""
    return path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""


def write_bookmark(path: Path, text: str) -> None:
    """Write in place and always at one length: a kill leaves a whole text, and no turn waits for the disk."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        os.write(descriptor, f"{text:<100}\n".encode())
    finally:
        os.close(descriptor)
