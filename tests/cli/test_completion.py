"""``matchengine completion``: the script, in a shell."""

import subprocess

import pytest

from matchengine.cli.main import main

pytestmark = pytest.mark.ci

ASK = """
source /dev/stdin
COMP_WORDS=("$@")
COMP_CWORD=$(($# - 1))
_matchengine
echo "${COMPREPLY[*]}"
"""


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        (["mem"], "member"),
        (["member", ""], "add remove list"),
        (["submit", "--pri"], "--price"),
        (["cert", "client", "--role", ""], "viewer trader funder admin guest"),
    ],
)
def test_bash_completes_commands_options_and_values(capsys, typed, offered):
    assert main(["completion", "bash"]) == 0
    script = capsys.readouterr().out
    command = ["bash", "--norc", "-c", ASK, "bash", "matchengine", *typed]
    done = subprocess.run(command, input=script, capture_output=True, text=True, check=True)
    assert done.stdout.split() == offered.split()


def test_zsh_finds_the_function_of_its_file(capsys):
    """zsh loads a function from the file with its name."""
    assert main(["completion", "zsh"]) == 0
    script = capsys.readouterr().out
    assert script.startswith("#compdef matchengine\n")
    assert "\n_cyclopts_matchengine() {\n" in script
