"""The host of a group: its ports, its certificate, its background tasks, and the order of start and stop."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, Protocol

import grpc

from matchengine.errors import MachineError, MatchEngineError, StoppedError, text_of
from matchengine.replication.admission.admission import Admission
from matchengine.replication.admission.expiring_calls import ExpiringCalls
from matchengine.replication.admission.guard import Guard, caller, forwarded_caller
from matchengine.replication.admission.interceptors import Interceptors
from matchengine.replication.admission.own_calls import OwnCalls
from matchengine.replication.auth.certificate_faults import name_fault
from matchengine.replication.auth.directory import TlsDirectory, faults_text
from matchengine.replication.auth.identity import ANY_NODE, AccessRole, Identity, host_of, node_name
from matchengine.replication.backends.choose import reserve_ports
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.host.group import Group
from matchengine.replication.host.progress_watch import ProgressWatch
from matchengine.replication.host.result_warnings import warn_of_results
from matchengine.replication.host.state_trial import state_trial_of
from matchengine.replication.host.successors import catch_up_timeout_s
from matchengine.replication.raft.types import Configuration, Index
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.cluster_calls import OtherClusters
from matchengine.replication.transport.grpc_endpoints import add_port, make_server, services_of
from matchengine.replication.transport.grpc_threads import note_closed_endpoint, require_node_threads
from matchengine.replication.transport.instrumentation import tracing_interceptors
from matchengine.replication.transport.own_queues import add_own_queues
from matchengine.replication.transport.server_settings import ServerSettings
from matchengine.util.bind_errors import bind_failure
from matchengine.util.shielding import shield_opening

logger = logging.getLogger(__name__)

#: How long the services keep responding after Raft has stopped, so that nearby clients are redirected without delay.
#: Distant clients do not depend on it: they repeat the calls that the server's stop ends.
_FAREWELL_S: Final = 0.1
#: The time for the last responses to be sent, once the program's own handlers have returned.
_LAST_RESPONSES_S: Final = 0.5


class Endpoint(Protocol):
    """A listener that a service runs in addition to the gRPC server."""

    async def start(self) -> None:
        """Listen; raises OSError, whose text names the address, the reason and the remedy."""
        ...

    async def stop(self) -> None:
        """Close all connections.  Raft has already stopped."""
        ...


class Host:
    """Runs a group for ``machine``; ``add_services(server)`` is called at the start, before the ports are bound."""

    def __init__(
        self,
        config: NodeConfig,
        machine: StateMachine,
        add_services: Callable[[grpc.aio.Server], object],
        server_settings: ServerSettings,
        *,
        clock: Callable[[], int] | None = None,
        read_floor: Callable[[], Index] | None = None,
    ) -> None:
        self._config, self._add_services = config, add_services
        self._server_settings = server_settings
        self._own_calls = OwnCalls()
        self.tls = open_tls(config, has_clients=isinstance(machine, SessionMachine))
        self.group = Group(config, machine, self.tls, self._group_stopped, clock=clock, read_floor=read_floor)
        self.admission = Admission(config, self.group.read_index)
        self.progress_watch = ProgressWatch(self.group.status)
        warn_of_results(config.id, machine)
        self._trial = state_trial_of(self.group)
        self._tasks: set[asyncio.Task[None]] = set()
        self._endpoints: list[Endpoint] = []
        self._was_started = False
        self._closing: asyncio.Task[None] | None = None
        self._failure: Exception | None = None
        self._left, self._stopped = asyncio.Event(), asyncio.Event()

    def run_until_stopped(self, work: Coroutine[Any, Any, None]) -> None:
        """Run a service's ``work`` as a background task, which is cancelled when the node stops."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def add_endpoint(self, endpoint: Endpoint) -> None:
        """Add an endpoint that listens for as long as the node runs.  Services must call this before the start."""
        self._endpoints.append(endpoint)

    # --- start -----------------------------------------------------------------------------

    async def start(self) -> None:
        """Bind the ports, open the data directory, and join the cluster.  A node can start only once.

        Raises StorageError if the directory is unusable, OSError if an address is unusable, StoppedError on a second
        call, or the error that stopped the node while it was starting.
        """
        if self._was_started:
            raise StoppedError(
                f"node {self._config.id} was started before, and a node starts only once; "
                "make a new one with the same settings"
            )
        require_node_threads()
        self._was_started = True
        self.group.context.capture()
        # Reserve the ports before anything is written.  Otherwise a cluster could be founded or recovered with an
        # address that this node cannot use, and would keep that address.
        with await shield_opening(asyncio.to_thread(reserve_ports, self._config)):
            await self.group.open()
        for work in self.group.tasks():
            self.run_until_stopped(work)
        self.run_until_stopped(self.progress_watch.keep_watching())
        if self._trial is not None:
            self.run_until_stopped(self._trial.keep_trying())
        try:
            await self._serve()
        except BaseException:
            await self.stop()
            if self._failure is not None:
                raise self._failure from None
            raise
        if self._failure is not None:
            self._begin_to_stop()
            await self.wait_stopped()
        hint = membership_hint(self._config, (await self.group.status()).configuration)
        if hint and not self.group.is_joining:
            logger.warning("node %(node)s %(hint)s", {"node": self._config.id, "hint": hint})

    async def _serve(self) -> None:
        config, group, admission, tls = self._config, self.group, self.admission, self.tls
        address = group.backend.service_address
        # With HashiCorp Raft, the server listens on a private socket.  The Go process terminates TLS, and forwards all
        # clients over one connection.
        is_forwarded = address.startswith("unix:")
        self._server = self._make_server(is_forwarded=is_forwarded)
        other_clusters = OtherClusters(config.id, group, lambda: group.lone_founder.is_lone)
        self._server.add_generic_rpc_handlers((other_clusters,))
        identify = None if tls is None else forwarded_caller if is_forwarded else caller
        observe = None if group.measurements is None else group.measurements.calls.observe
        expiring = None if tls is None else ExpiringCalls(tls, is_forwarded=is_forwarded)
        if expiring is not None:
            self.run_until_stopped(expiring.watch())
        interceptors = Interceptors(tracing_interceptors(), self._server_settings.interceptors)
        guard = Guard(
            identify,
            admission.calls,
            admission.connections.calls,
            observe,
            expiring,
            group.backlog,
            interceptors=interceptors,
            own_calls=self._own_calls,
        )
        self.run_until_stopped(guard.enforce_deadlines())
        handlers: list[grpc.GenericRpcHandler] = [other_clusters]
        services = services_of(self._server, guard, handlers)
        group.backend.add_to(services)
        self._add_services(services)
        add_own_queues(self._server, handlers)
        try:
            add_port(self._server, address, None if is_forwarded else tls)
        except RuntimeError as error:
            field = "listen" if config.listen else "address"
            raise OSError(await asyncio.to_thread(bind_failure, field, address)) from error
        for endpoint in self._endpoints:
            await endpoint.start()
        self.run_until_stopped(admission.connections.enforce(address))
        # gRPC logs an error if its start is cancelled, for example by SIGTERM.  The start is quick, so let it finish.
        await asyncio.shield(self._server.start())

    def _make_server(self, *, is_forwarded: bool) -> grpc.aio.Server:
        options = self._server_settings.options
        if not is_forwarded:
            return make_server(self._config.client_open_calls, has_tls=bool(self.tls), own_options=options)
        if options:
            logger.warning(
                "node %(node)s: server_options apply only behind HashiCorp Raft's process, which holds the callers' "
                "connections and keeps its own limits",
                {"node": self._config.id},
            )
        return make_server(own_options=options)

    # --- stop ------------------------------------------------------------------------------

    async def stop(self, *, has_clients: bool = True) -> None:
        """Transfer leadership if possible, take a snapshot of a program, then stop.

        Does nothing if the node is not running.  ``has_clients=False`` skips the tenth of a second in which the node
        redirects its clients to other nodes.
        """
        if self.group.has_opened:
            await asyncio.shield(self._begin_to_stop(0 if has_clients else None))

    async def shutdown(self, linger_s: float) -> None:
        """Stop like :meth:`stop`, but keep the services running for ``linger_s``; returns once Raft has stopped."""
        if self.group.has_opened:
            self._begin_to_stop(linger_s)
            await self._left.wait()

    async def wait_stopped(self) -> None:
        """Wait until the node has stopped, and raise the error that stopped it, if any."""
        await self._stopped.wait()
        if self._failure is not None:
            raise self._failure

    @property
    def is_stopping(self) -> bool:
        """Whether this node was asked to stop, or has failed."""
        return self._closing is not None

    def _group_stopped(self, error: Exception) -> None:
        if isinstance(error, StoppedError):
            return  # the node was asked to stop
        # A bug in a program needs a traceback.  For a failure of the environment, the message is enough.
        is_fault = isinstance(error, MachineError) or not isinstance(error, MatchEngineError)
        fields = {"node": self._config.id, "error": text_of(error)}
        logger.critical("node %(node)s stops: %(error)s", fields, exc_info=error if is_fault else None)
        self._failure = error
        if self.group.has_opened:
            self._begin_to_stop()

    def _begin_to_stop(self, linger_s: float | None = 0) -> asyncio.Task[None]:
        self._closing = self._closing or asyncio.create_task(self._close(linger_s))
        return self._closing

    async def _close(self, linger_s: float | None) -> None:
        await self._release(self.group.finish_repairs())
        if self.group.is_leader and self._failure is None:
            with contextlib.suppress(MatchEngineError, TimeoutError):
                timeout_s = 3 * catch_up_timeout_s(self.group)  # to find a successor, and for two attempts
                await asyncio.wait_for(self.group.transfer_leadership(), timeout_s)
        if self._failure is None:
            await self._release(self.group.take_last_snapshot())
        self._cancel_tasks()
        self.group.leave()
        self._left.set()
        if linger_s is not None:
            await asyncio.sleep(max(linger_s, _FAREWELL_S))
        for endpoint in self._endpoints:
            await self._release(endpoint.stop())
        await self._release(self._stop_server())
        await self._release(self.group.close())
        self._cancel_tasks()  # a start that was still in progress may have added tasks
        note_closed_endpoint()
        self._stopped.set()

    async def _stop_server(self) -> None:
        grace_s = await self._drain_own_calls()
        if grace_s is None:
            await self._server.stop(None)
            return
        shortening = asyncio.create_task(self._shorten_grace())
        try:
            await self._server.stop(grace_s)
        finally:
            shortening.cancel()

    async def _drain_own_calls(self) -> float | None:
        """Return the grace period that is left for gRPC, or None if gRPC is to close the connections at once.

        Only a closed connection spares the calls in transit the status CANCELLED; see :mod:`admission.own_calls`.
        """
        grace_s = self._config.stop_grace_s
        if not self._own_calls.has_had_calls:
            return grace_s
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(grace_s):
                if not await self._own_calls.drain(_LAST_RESPONSES_S):
                    # A long call needs its connection, and gRPC's graceful stop sends the other callers away meanwhile.
                    return grace_s - _LAST_RESPONSES_S
        return None

    async def _shorten_grace(self) -> None:
        """Shorten the grace period once the program's own calls have ended.

        Built-in streams, such as health checks, never end by themselves, and would otherwise use up the whole period.
        """
        if self._config.stop_grace_s > _LAST_RESPONSES_S:
            await self._own_calls.wait_ended()
            await self._server.stop(_LAST_RESPONSES_S)  # gRPC applies the shortest grace period that it is given

    def _cancel_tasks(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def _release(self, closing: Awaitable[None]) -> None:
        """Wait for ``closing``, and record any error instead of raising it, so that the rest of the shutdown runs."""
        try:
            await closing
        except Exception as error:
            logger.exception("node %(node)s could not close everything", {"node": self._config.id})
            self._failure = self._failure or error


def open_tls(config: NodeConfig, *, has_clients: bool = True) -> TlsDirectory | None:
    """Load the node's certificate; raises ValueError if it is unusable or was issued to another identity."""
    if not config.tls:
        return None
    tls = TlsDirectory(config.tls)
    found, name = tls.current.identity, node_name(config.id)
    if found != Identity(AccessRole.NODE, name):
        raise ValueError(
            f"tls: the certificate in {config.tls} is for {found}, not for node {name}; "
            f"`matchengine cert node {name}` makes one"
        )
    # Only clients and peers verify these names.  A node without clients or without peers can run without the
    # corresponding name; a warning has already been logged.
    spare = {
        "" if has_clients else name_fault((), ANY_NODE),
        "" if len(config.members) > 1 else name_fault((), host_of(name)),
    }
    if not spare.issuperset(tls.current.faults):
        raise ValueError(faults_text(tls.directory, tls.current.faults))
    return tls


def membership_hint(config: NodeConfig, configuration: Configuration) -> str:
    """A warning if the node's membership is not what its operator probably expects; otherwise ``""``."""
    if not configuration.servers and config.members:
        return ""  # the backend has said which cluster it waits for
    if not configuration.servers:
        found = "start it with bootstrap or members, or add it to a cluster"
        return f"belongs to no cluster yet: {found} with `matchengine member add {config.id} {config.address}`"
    server = configuration.get(config.id)
    if server is None:
        return f"is not a member of the cluster in its log: {', '.join(each.id for each in configuration.servers)}"
    if server.address != config.address:
        return (
            f"announces {config.address}, but the others reach it at {server.address}. "
            "If its directory is a copy, stop this node now, because its clients reach the original's cluster; "
            "`matchengine backup` and `matchengine restore` make a second cluster. "
            f"Only if the node has moved, and will never run at {server.address} again, "
            f"tell the others with `matchengine member add {config.id} {config.address}`"
        )
    return ""
