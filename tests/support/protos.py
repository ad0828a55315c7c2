"""Generates the modules of a ``.proto`` file, as a user does."""

import subprocess
import sys


def generate(proto, directory):
    outputs = [f"--python_out={directory}", f"--grpc_python_out={directory}"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{proto.parent}", *outputs, proto.name], check=True)
