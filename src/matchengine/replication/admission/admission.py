"""The quotas of one node, made from its settings.

They apply to the gRPC port.  The port for binary orders shares only the limit on sessions and the node's memory limits.
"""

import logging
from collections.abc import Awaitable, Callable

from matchengine.replication.admission.connections import PortLimits
from matchengine.replication.admission.quotas import CallLimits, Pauses, SessionLimit, Subscriptions
from matchengine.replication.admission.request_memory import NodeMemory
from matchengine.replication.config import NodeConfig
from matchengine.util import system

logger = logging.getLogger(__name__)


class Admission:
    """A node's quotas.  ``read_index`` performs a read barrier in the Raft group whose sessions are limited."""

    def __init__(self, config: NodeConfig, read_index: Callable[[], Awaitable[object]]) -> None:
        if not system.IS_LINUX and _sets_port_limits(config):
            logger.warning("the settings connections and memory limit the clients of the gRPC port only on Linux")
        mib = 2**20
        self.connections = PortLimits(config.connections, config.memory * mib, has_certificates=bool(config.tls))
        self.memory = NodeMemory(config.request_memory * mib)
        self.calls = CallLimits(config.client_calls, config.client_open_calls, config.client_memory * mib, self.memory)
        self.sessions = SessionLimit(config.client_sessions, read_index)
        self.subscriptions = Subscriptions(config.client_subscriptions, config.subscriptions)
        self.pauses = Pauses()
        #: Snapshots have their own budget, because an operator often follows a long snapshot with a backup.
        self.snapshots = Pauses()


def _sets_port_limits(config: NodeConfig) -> bool:
    defaults = NodeConfig(config.id, config.address, config.data_dir)
    has_own_memory_limit = config.memory not in (0, defaults.memory)
    return has_own_memory_limit or config.connections != defaults.connections
