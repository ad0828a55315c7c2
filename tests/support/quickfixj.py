"""QuickFIX/J, which tests start as a foreign FIX client."""

from pathlib import Path

from java_libraries import command_of

SOURCES = Path(__file__).resolve().parents[1] / "interop" / "quickfixj"


def java_command(program: str) -> list[str]:
    """The command of a program in SOURCES."""
    return command_of(SOURCES / program)
