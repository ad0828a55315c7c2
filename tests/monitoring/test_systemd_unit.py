"""The units in ``ops`` as systemd's own tools judge them."""

import re
import shutil
import subprocess

import pytest
from prometheus_tools import ROOT

from matchengine.cli.exits import explained
from matchengine.replication.auth.directory import CredentialsError

UNIT = "matchengine@.service"
#: systemd's figure for what a service could do to the rest of the machine, times ten; that of most services is near 90.
MAX_EXPOSED = 15


@pytest.fixture(params=[UNIT, "matchengine-gateway@.service", "matchengine-export@.service"])
def analyze(tmp_path, request):
    """Runs ``systemd-analyze`` on a unit, with a program that is there, and perhaps one more change."""
    program = shutil.which("systemd-analyze")
    if program is None:
        pytest.skip("systemd-analyze is not installed")

    def run(*words, pattern="$^", by=""):
        text = (ROOT / "ops" / request.param).read_text().replace("/usr/local/bin/matchengine", shutil.which("true"))
        (tmp_path / request.param).write_text(re.sub(pattern, by, text, flags=re.MULTILINE))
        return subprocess.run(
            [program, *words, str(tmp_path / request.param)], capture_output=True, text=True, check=False, timeout=60
        )

    return run


@pytest.mark.ci
def test_the_unit_has_no_mistake(analyze):
    found = analyze("verify", "--man=no")
    assert (found.returncode, found.stderr) == (0, "")
    assert "Restrat" in analyze("verify", "--man=no", pattern="^Restart=", by="Restrat=").stderr


@pytest.mark.ci
def test_the_service_can_do_little_to_the_rest_of_the_machine(analyze):
    words = ("security", "--offline=true", f"--threshold={MAX_EXPOSED}", "--no-pager")
    assert analyze(*words).returncode == 0
    assert analyze(*words, pattern="^ProtectSystem.*\n|^CapabilityBoundingSet.*\n").returncode == 1


@pytest.mark.parametrize("unit", ["matchengine-gateway@.service", "matchengine-export@.service"])
def test_a_program_that_starts_with_an_expired_certificate_is_tried_again(unit):
    @explained
    def start():
        raise CredentialsError("the certificate has ended")

    final = re.search(r"^RestartPreventExitStatus=(.*)", (ROOT / "ops" / unit).read_text(), re.MULTILINE)
    assert start() not in map(int, final[1].split())


def test_the_command_of_the_unit_is_one():
    command = re.search(r"^ExecStart=\S+ (\w+) --(\w+) ", (ROOT / "ops" / UNIT).read_text(), re.MULTILINE)
    assert command.groups() == ("node", "config")
