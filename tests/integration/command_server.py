"""Runs commands for the shell of a page, each in a fork of this process, which has imported the program already.

A request is a list of words with a NUL behind each: their number, the files for the output, the directory, variables,
``--`` and the command.  The answer is the exit code in a line.
"""

import os
import sys

from matchengine.cli.main import app, main


def read_word() -> str:
    """The next word; empty when the shell has ended."""
    found = b""
    while (byte := os.read(0, 1)) not in (b"", b"\0"):
        found += byte
    return os.fsdecode(found)


def run(out: str, err: str, directory: str, *words: str) -> int:
    """Run a command with the files, the directory and the variables of the shell."""
    os.chdir(directory)
    variables, command = words[: words.index("--")], words[words.index("--") + 1 :]
    os.environ.update(variable.split("=", 1) for variable in variables)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    for number, file in ((1, out), (2, err)):
        os.dup2(os.open(file, os.O_WRONLY | os.O_APPEND), number)
    return main(command)


def serve() -> None:
    """Answer requests until the shell ends."""
    _ = app["instrument"], app["submit"]  # imports the client, which most commands need
    while count := read_word():
        request = [read_word() for _ in range(int(count))]
        child = os.fork()
        if child == 0:
            code = 1
            try:
                code = run(*request)
                sys.stdout.flush()
            finally:
                os._exit(code)
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)


if __name__ == "__main__":
    serve()
