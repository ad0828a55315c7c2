"""Run a node as a process, and report why it stopped."""

from collections.abc import Callable

from matchengine.cli.exits import Exit, complain, explained
from matchengine.cli.logs import log_as
from matchengine.cli.loop import run
from matchengine.errors import text_of
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.host.raft_node import AddServices, RaftNode
from matchengine.replication.host.run_node import run_node

__all__ = ["explained", "run", "run_process"]


def run_process(
    config: NodeConfig, machine: StateMachine, *services: AddServices, reload: Callable[[], None] | None = None
) -> int:
    """Run a node until SIGTERM or Ctrl-C, and ``reload`` at SIGHUP; returns the exit code."""
    node = RaftNode(config, machine, services)
    log_as(node)
    try:
        run(run_node(node, reload))
    except Exception as error:  # noqa: BLE001 - the operator needs the text of any error
        complain(f"node {config.id}: {text_of(error)}")
        return Exit.FAILED
    return Exit.OK
