"""What users have stored with a release opens, and gives the answers that the release gave."""

import json

import pytest
from stored_files import KINDS, STORED, answers, unpack

pytestmark = pytest.mark.integration
LONG = ("data directory of hashicorp", "backup")


def as_known_to(old, new):
    """``new`` without the keys that were added after ``old``."""
    if isinstance(old, dict) and isinstance(new, dict):
        return {key: as_known_to(old[key], value) for key, value in new.items() if key in old}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return list(map(as_known_to, old, new))
    return new


@pytest.mark.parametrize("kind", [pytest.param(kind, marks=pytest.mark.long if kind in LONG else ()) for kind in KINDS])
@pytest.mark.parametrize("release", sorted(STORED.glob("*.tar.xz")), ids=lambda file: file.name.partition(".")[0])
@pytest.mark.filterwarnings("ignore:.* has no effect:DeprecationWarning")  # the stored settings name every option
def test_stored_files_give_the_answers_of_their_release(release, kind, tmp_path, request):
    if "hashicorp" in kind:
        request.getfixturevalue("go_programs")
    unpack(release, tmp_path)
    given = json.loads((tmp_path / "answers.json").read_text())[kind]
    assert given
    assert as_known_to(given, answers(kind, tmp_path)) == given
