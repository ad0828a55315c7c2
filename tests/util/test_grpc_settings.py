"""Commands tune gRPC for themselves, and not for the users' programs that they start."""

import json
import os
import subprocess
import sys

import pytest

from matchengine.util.grpc_settings import experiments

COMMAND = """
import json, os, sys
from matchengine.cli.main import main
from matchengine.util.grpc_settings import users_environment

assert "grpc" not in sys.modules
main(["no-such-command"])
for variables in (os.environ, users_environment()):
    print(json.dumps({name: value for name, value in variables.items() if name.startswith("GRPC_")}))
"""


@pytest.mark.ci
@pytest.mark.parametrize("given", [{}, {"GRPC_EXPERIMENTS": "-tcp_frame_size_tuning"}])
def test_a_command_adds_the_settings_that_the_user_has_not_made(given):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GRPC_")}
    output = subprocess.check_output([sys.executable, "-c", COMMAND], env=environment | given, text=True)
    own, users = map(json.loads, output.splitlines()[-2:])
    assert own == {"GRPC_ENABLE_FORK_SUPPORT": "0", "GRPC_EXPERIMENTS": os.environ["GRPC_EXPERIMENTS"], **given}
    assert users == given


def test_no_version_of_grpc_is_given_an_experiment_that_it_does_not_know():
    assert experiments("1.85.1") == "-event_engine_client,-event_engine_listener"
    assert experiments("1.86.1") == "-event_engine_client"
