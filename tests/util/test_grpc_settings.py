"""Commands tune gRPC for themselves, and not for the users' programs that they start."""

import json
import os
import subprocess
import sys

import pytest

from matchengine.util.grpc_settings import SETTINGS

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
    assert own == SETTINGS | given
    assert users == given


@pytest.mark.ci
def test_grpc_knows_the_experiments():
    """It prints an error for a name that it no longer has."""
    program = "import grpc; grpc.server(None).add_insecure_port('127.0.0.1:0')"
    done = subprocess.run([sys.executable, "-c", program], env=os.environ | SETTINGS, capture_output=True, check=True)
    assert done.stderr == b""
