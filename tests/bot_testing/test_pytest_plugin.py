"""The fixtures, as a project that has installed the package uses them."""

import shutil

import pytest
from tests.bot_testing.user_project import run_pytest
from tests.docs.page_blocks import ROOT, run_by

from missing import require_packages

pytestmark = pytest.mark.ci


def test_the_example_and_the_tests_of_the_guide_pass(tmp_path):
    require_packages("ccxt")
    for name in ("stop_bot.py", "test_stop_bot.py", "retries.py"):
        shutil.copy(ROOT / "examples" / name, tmp_path)
    with_markers, with_streams, with_a_file = (block.text for block in run_by(__file__, "docs/guides/test-venue.md"))
    # ccxt gives aiohttp an option that this Python no longer needs.
    warnings = ("-W", "ignore:enable_cleanup_closed ignored:DeprecationWarning")
    output = run_pytest(
        tmp_path, *warnings, test_markers=with_markers, test_streams=with_streams, test_file=with_a_file
    )
    assert "15 passed in" in output, output


def test_a_project_with_its_own_fixture_imports_nothing_of_the_package(tmp_path):
    conftest = "import pytest\n@pytest.fixture\ndef venue():\n    return 'a hall'"
    test = """
import sys
def test_it(venue):
    assert venue == "a hall"
    assert {"pytest_matchengine", "matchengine", "msgspec", "grpc"} & set(sys.modules) == {"pytest_matchengine"}
"""
    dots, summary = run_pytest(tmp_path, conftest=conftest, test_it=test).splitlines()
    assert (dots.split()[0], summary.split()[:2]) == (".", ["1", "passed"])


def test_the_fixture_names_the_extra_that_is_missing(tmp_path):
    output = run_pytest(tmp_path, test_it="import sys\nsys.modules['aiohttp'] = None\ndef test_it(venue): ...")
    assert "the fixture venue cannot open: the package aiohttp is missing; this installs the extra web: " in output
    assert "Traceback" not in output
