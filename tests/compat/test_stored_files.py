"""What users have stored with a release opens, and gives the answers that the release gave."""

import json
import tarfile

import pytest
from stored_files import STORED, answers, unpack

pytestmark = pytest.mark.ci


def as_known_to(old, new):
    """``new`` without the keys that were added after ``old``."""
    if isinstance(old, dict) and isinstance(new, dict):
        return {key: as_known_to(old[key], value) for key, value in new.items() if key in old}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return list(map(as_known_to, old, new))
    return new


def stored_answers():
    for release in sorted(STORED.glob("*.tar.xz")):
        with tarfile.open(release) as packed:
            file = next(member for member in packed if member.name == "answers.json")
            for kind, given in json.load(packed.extractfile(file)).items():
                yield pytest.param(release, kind, given, id=f"{release.name.partition('.')[0]}-{kind}")


@pytest.mark.parametrize(("release", "kind", "given"), [*stored_answers()])
@pytest.mark.filterwarnings("ignore:.* has no effect:DeprecationWarning")  # the stored settings name every option
def test_stored_files_give_the_answers_of_their_release(release, kind, given, tmp_path, request):
    if "hashicorp" in kind:
        request.getfixturevalue("go_programs")
    unpack(release, tmp_path)
    assert given
    assert as_known_to(given, answers(kind, tmp_path)) == given
