"""No text tells a user to install this distribution by its name alone, which would fetch another project."""

import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
#: The name is fine before ``@ URL``, as a part of a path, and where the command has a source of its own.
BARE_NAME = re.compile(
    r"""
    (?: \b(?:pip3?|pipx|tool|conda)\ install | \b(?:uv|poetry|pdm)\ add | \buvx | \b(?:pipx|uv\ tool)\ run
        | \b[Ii]nstall(?=\ [`"']?matchengine\[) )
    (?: \ (?!--from|--spec|--find-links)-[\w-]+ (?:\ 3[\d.]*)? | \ (?:pytest|ccxt) )*
    \s+ [`"']? matchengine (?:\[[\w,]+\])?
    (?! [\w\[/-] | \.\w | \ ?@ )
    """,
    re.VERBOSE,
)


def test_no_file_has_the_bare_name_installed():
    listed = subprocess.run(["git", "grep", "-Ilz", "matchengine"], cwd=ROOT, capture_output=True, check=False)
    if listed.returncode != 0:
        pytest.skip("not a git checkout")
    found = []
    for name in listed.stdout.decode().rstrip("\0").split("\0"):
        text = (ROOT / name).read_text(encoding="utf-8", errors="replace")
        found += [f"{name}: {each[0]}" for each in BARE_NAME.finditer(text)]
    assert found == []


@pytest.mark.parametrize(
    ("text", "is_bare"),
    [
        ("pip install NAME", True),
        ("`python -m pip install -U 'NAME[web,data]'`", True),
        ("pip install pytest NAME==0.4", True),
        ("uv tool install --python 3.13 NAME.", True),
        ("uvx NAME up", True),
        ("it needs the extra web: install NAME[web]", True),
        ('pip install "NAME[web] @ git+https://HOST/NAME.git"', False),
        ('pip install "NAME-VERSION-py3-none-any.whl[web]"', False),
        ("uvx --from . NAME up", False),
    ],
)
def test_the_pattern_tells_a_bare_name_from_one_with_a_source(text, is_bare):
    assert bool(BARE_NAME.search(text.replace("NAME", "matchengine"))) == is_bare
