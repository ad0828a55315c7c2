"""``matchengine completion``: the script with which a shell completes commands and options."""

from __future__ import annotations

from typing import Literal

from matchengine.cli.exits import Exit


def completion(shell: Literal["bash", "zsh", "fish"]) -> int:
    """Print the script with which a shell completes commands and options.

    Example: `matchengine completion bash`

    Write it to the file in which the shell looks for it: for bash `matchengine` in the directory
    `~/.local/share/bash-completion/completions`, for zsh `_cyclopts_matchengine` in a directory of `$fpath`.

    Parameters
    ----------
    shell
        The shell that reads the script.

    """
    from matchengine.cli.main import app, import_commands  # noqa: PLC0415 - which imports this module

    import_commands()
    print(app.generate_completion(shell=shell))
    return Exit.OK
