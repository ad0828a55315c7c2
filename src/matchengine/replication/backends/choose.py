"""Creates the backend of a node or opens its files, and reserves the ports that the node needs with it."""

from contextlib import ExitStack
from pathlib import Path
from typing import Protocol

from matchengine.replication.backends.hashicorp.hashicorp_backend import HashicorpBackend
from matchengine.replication.backends.hashicorp.raft_files import RaftFiles
from matchengine.replication.backends.hashicorp.raft_process import check_port
from matchengine.replication.backends.native.native_backend import NativeBackend
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import Backend, BackendName, Listener
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.storage.data_dir import DataDir, is_used
from matchengine.replication.storage.storage import open_storage
from matchengine.replication.transport.peer_links import PeerLinks
from matchengine.util.bind_errors import reserve


class NodeBackend(Backend, Protocol):
    """A backend with what the host needs of its data directory, once it is open."""

    @property
    def data_dir(self) -> DataDir:
        """The directory.  While it says that the node is a lone founder, the backend refuses all peers."""
        ...

    @property
    def applied_terms(self) -> AppliedTerms:
        """What the node has applied, also before its start."""
        ...


def make_backend(config: NodeConfig, machine: StateMachine, listener: Listener, links: PeerLinks) -> NodeBackend:
    """The backend named in ``config``, not yet open; ``links`` has the certificate that peers will see."""
    if config.engine == BackendName.HASHICORP:
        return HashicorpBackend(config, machine, listener, links.tls)
    return NativeBackend(config, machine, listener, links)


def open_files(config: NodeConfig) -> NodeFiles:
    """Lock the data directory of a node that does not run, and create it if it is new; blocks."""
    if config.engine == BackendName.HASHICORP:
        return RaftFiles(Path(config.data_dir), config.id, config.engine_program)
    return open_storage(Path(config.data_dir), config.id)


def reserve_ports(config: NodeConfig) -> ExitStack:
    """Keep the node's ports from others until the result is closed; blocks, and raises OSError if one is taken."""
    grpc_port = {"listen" if config.listen else "address": config.listen_address}
    others = {field: address for field in ("order_entry", "metrics") if (address := getattr(config, field))}
    if config.engine != BackendName.HASHICORP:
        return reserve(grpc_port | others)
    # The Raft process binds this port itself.  That of a killed node may have it a moment longer.
    if not is_used(Path(config.data_dir)):
        check_port(config)
    return reserve(others)
