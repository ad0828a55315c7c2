"""Exit codes, which errors lead to them, and the standard streams of a command.

Rules of this file.  Text for people has the encoding of its stream, and a character that the encoding lacks is escaped.
Data does not depend on the stream: JSON is ASCII, and CSV goes through :func:`csv_output`.
"""

import contextlib
import io
import os
import sys
from collections.abc import Callable
from enum import IntEnum
from functools import wraps
from typing import Final, TextIO

from matchengine.errors import MatchEngineError, NoLeaderError, RefusedError
from matchengine.util.printable import printable_lines

_STDERR: Final = 2


class Exit(IntEnum):
    """Exit codes of all commands."""

    OK = 0
    #: A check failed, an order was lost or rejected, or a node stopped with an error.
    FAILED = 1
    #: The command line or its input is invalid, or the command's certificate has expired.
    USAGE = 2
    #: Nodes could not be started or reached.
    ENVIRONMENT = 3
    #: The cluster works, but one of its voters does not answer, or has a wrong clock.
    DEGRADED = 4


def explained[**P](command: Callable[P, object]) -> Callable[P, int]:
    """Make ``command`` return an exit code.  Known errors are printed in one line and mapped to their code."""

    @wraps(command)
    def run(*args: P.args, **kwargs: P.kwargs) -> int:
        _open_closed_streams()
        _escape_unknown_characters()
        try:
            code = command(*args, **kwargs)
            # A failure here gets its exit code.  At the end of the process, Python would report it with code 120.
            sys.stdout.flush()
        except ValueError as error:
            complain(error)
            return Exit.USAGE
        except RefusedError as error:
            complain(error)
            return _code_of_refusal(error)
        except MatchEngineError as error:
            complain(error)
            return Exit.ENVIRONMENT
        except OSError as error:
            return _give_up_output(error)
        except KeyboardInterrupt:
            return 130
        finally:
            try:
                sys.stderr.flush()
            except OSError:
                _discard(sys.stderr)
        return code if isinstance(code, int) else Exit.OK

    return run


def _code_of_refusal(error: RefusedError) -> Exit:
    """A certificate that expires while a command runs gives the same code as one that had expired at the start."""
    from matchengine.replication.client.nodes.refusals import UnauthenticatedError  # noqa: PLC0415 - it loads gRPC

    if isinstance(error, NoLeaderError):  # the nodes were busy until the timeout
        return Exit.ENVIRONMENT
    return Exit.USAGE if isinstance(error, UnauthenticatedError) else Exit.FAILED


def _open_closed_streams() -> None:
    """Open those of stdin, stdout and stderr that the caller has closed, as ``2>&-`` does, on the null device.

    Otherwise the next file or socket would get the number of a closed one.  Libraries would write their messages there,
    and libuv ends the process when it has to close one.
    """
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= _STDERR:
        os.set_inheritable(descriptor, True)
    os.close(descriptor)
    for number, (name, mode) in enumerate((("stdin", "r"), ("stdout", "w"), ("stderr", "w"))):
        if getattr(sys, name) is None:  # Python has found it closed
            setattr(sys, name, open(number, mode, encoding="utf-8", closefd=False))  # noqa: SIM115 - open to the end


def _escape_unknown_characters() -> None:
    """Let no character end a command.  On Windows, a pipe has an encoding with only 256 of them, such as cp1252."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")


def csv_output() -> TextIO:
    """Standard output, which from now on writes UTF-8 and leaves the ends of lines as they are."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(encoding="utf-8", errors="backslashreplace", newline="")
    return sys.stdout


def complain(text: object) -> None:
    """Print one line on stderr; a closed or full stderr is ignored."""
    with contextlib.suppress(OSError):
        print(f"matchengine: {printable_lines(str(text))}", file=sys.stderr, flush=True)


def announce(text: str) -> None:
    """Print news of a command whose work is not its output.  If stdout fails, it says so once, and the work goes on."""
    try:
        print(text, flush=True)
    except OSError as error:
        _discard(sys.stdout)
        complain(f"standard output: {error.strerror}; continuing without it")


def _discard(stream: TextIO) -> None:
    """Drop what ``stream`` could not write.  Python tries it again at the end, and would change the exit code."""
    with contextlib.suppress(OSError), open(os.devnull, "wb") as devnull:
        os.dup2(devnull.fileno(), stream.fileno())


def _give_up_output(error: OSError) -> int:
    """The exit code after a failed write to stdout.  It never equals FAILED, which would report a difference."""
    _discard(sys.stdout)
    if isinstance(error, BrokenPipeError):
        return 141  # as a shell reports a program that SIGPIPE has ended
    complain(error)
    return Exit.ENVIRONMENT
