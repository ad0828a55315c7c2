"""Commands of the program, run in this process: a new one takes half a second of processor time for its imports."""

import io
import json
from contextlib import redirect_stderr, redirect_stdout

from matchengine.cli.main import main


class Finished:
    """The exit code of a command, and what it has printed."""

    def __init__(self, code, out, err):
        self.code, self.out, self.err = code, out, err

    @property
    def last(self):
        """The last line, as JSON."""
        return json.loads(self.out.splitlines()[-1])


def run_here(*arguments):
    """Run ``matchengine`` with these arguments to its end."""
    with redirect_stdout(io.StringIO()) as out, redirect_stderr(io.StringIO()) as err:
        code = main([*map(str, arguments)])
    return Finished(code, out.getvalue(), err.getvalue())
