"""What earlier releases offered under another spelling: modules, names, members, arguments, flags and keys of JSON.

Rules of this file.  An old spelling is written here and in the changelog, and nowhere else; other modules have a hook
of one line at most.  Its use gives a DeprecationWarning at the line of the user's program.  Every layer may import this
module, so it reaches the others by name only, and not before an old spelling is used.
"""

import contextlib
import inspect
import sys
import warnings
from annotationlib import Format
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial, wraps
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from itertools import chain
from types import FrameType, ModuleType, SimpleNamespace
from typing import Annotated, Any, Final, cast

import msgspec

#: Old places and their successors: ``module``, with its names and submodules, or ``module:name``.  The longest counts.
#: A module that is gone needs no file.  One that stays but has lost names or submodules calls :func:`keep_moved`.
#: The warning recommends the successor, or what follows it after ``; ``.
MOVED: Final = {
    "matchengine.answers": "matchengine.util.answers",
    "matchengine.bind_errors": "matchengine.util.bind_errors",
    "matchengine.bundles": "matchengine.replication.transport.bundles",
    "matchengine.chaos": "matchengine.tools.chaos",
    "matchengine.chaos.early_checks": "matchengine.tools.chaos.judge",
    "matchengine.chaos.engine_choice": "matchengine.tools.chaos.nodes",
    "matchengine.chunk_reader": "matchengine.util.chunk_reader",
    "matchengine.cli.completion": "matchengine.cli.main",
    "matchengine.cli.leader_calls": "matchengine.replication.client.admin.operations",
    "matchengine.cli.member_troubles": "matchengine.cli.cluster_advice",
    "matchengine.cli.quote": "matchengine.cli.book",
    "matchengine.cli.reload": "matchengine.cli.node",
    "matchengine.cli.settings": "matchengine.cli.node",
    "matchengine.client": "matchengine.replication.client",
    "matchengine.client.arguments": "matchengine.venue.client.arguments",
    "matchengine.client.calls:may_retry": "matchengine.client:may_retry",
    "matchengine.client.connect": "matchengine.replication.client.nodes.connecting",
    "matchengine.client.errors": "matchengine",
    "matchengine.client.exchange": "matchengine.venue.client.exchange",
    "matchengine.client.feed_batches": "matchengine.venue.client.feed_batches",
    "matchengine.client.feeds": "matchengine.venue.client.feeds",
    "matchengine.client.gathering": "matchengine.venue.client.callers",
    "matchengine.client.live_books": "matchengine.venue.client.live_books",
    "matchengine.client.order_entry_stream": "matchengine.venue.client.order_entry_stream",
    "matchengine.client.partners": "matchengine.venue.client.feeds",
    "matchengine.client.reads_in_turn": "matchengine.venue.client.exchange_reads",
    "matchengine.client.rejections": "matchengine.venue.client.rejections",
    "matchengine.client.session:Client": "matchengine:Client",
    "matchengine.client.targets": "matchengine.replication.client.nodes.connecting",
    "matchengine.client:NoLeaderError": "matchengine:NoLeaderError",
    "matchengine.client:SessionExpiredError": "matchengine:SessionExpiredError",
    "matchengine.client:SessionRefusedError": "matchengine:SessionRefusedError",
    "matchengine.cluster.folders": "matchengine.cluster.directories",
    "matchengine.cluster_calls": "matchengine.replication.transport.cluster_calls",
    "matchengine.compression": "matchengine.util.compression",
    "matchengine.config": "matchengine.replication.config",
    "matchengine.data.live_tables": "matchengine.data.tables",
    "matchengine.demo": "matchengine.tools.demo",
    "matchengine.demo.agents": "matchengine.up.traders.agents",
    "matchengine.demo.flow": "matchengine.tools.demo.demonstration",
    "matchengine.demo.market": "matchengine.up.traders.market",
    "matchengine.edge": "matchengine.replication.ingress",
    "matchengine.edge.command_gatherer": "matchengine.replication.ingress.grouped_commands",
    "matchengine.edge.connection_watch": "matchengine.replication.ingress.order_connection",
    "matchengine.edge.grouping": "matchengine.replication.ingress.group_commit",
    "matchengine.edge.session_commands": "matchengine.replication.ingress.session_requests",
    "matchengine.edge.shared_reads": "matchengine.replication.ingress.linearizable_read",
    "matchengine.engine": "matchengine.replication.contracts.backend",
    "matchengine.engines": "matchengine.replication.backends",
    "matchengine.engines.hashicorp.hashicorp_engine": "matchengine.replication.backends.hashicorp.hashicorp_backend",
    "matchengine.engines.hashicorp.pulse": "matchengine.replication.backends.hashicorp.raft_process",
    "matchengine.engines.hashicorp.status": "matchengine.replication.backends.hashicorp.bridge_control",
    "matchengine.engines.native.backup_restore": "matchengine.replication.backends.backup_restore",
    "matchengine.engines.native.founding": "matchengine.replication.backends.founding",
    "matchengine.engines.native.leader_contact": "matchengine.replication.backends.native.native_backend",
    "matchengine.engines.native.native_engine": "matchengine.replication.backends.native.native_backend",
    "matchengine.engines.native.peers_recovery": "matchengine.replication.backends.peers_recovery",
    "matchengine.engines.native.ticker": "matchengine.replication.backends.native.native_backend",
    "matchengine.engines.outlasting": "matchengine.util.shielding",
    "matchengine.exchange.state_machine": "matchengine.venue.exchange_machine",
    "matchengine.exchange_machine": "matchengine.venue.exchange_machine",
    "matchengine.failures": "matchengine.replication.contracts.failures",
    "matchengine.feeds": "matchengine.venue.feeds",
    "matchengine.feeds.succession": "matchengine.venue.feeds.feeds",
    "matchengine.feeds.trades": "matchengine.venue.server.trade_stream",
    "matchengine.fix": "matchengine.gateways.fix",
    "matchengine.grpc_endpoints": "matchengine.replication.transport.grpc_endpoints",
    "matchengine.histogram": "matchengine.util.histogram",
    "matchengine.kernel_build": "matchengine.cli.kernel_build",
    "matchengine.levels": "matchengine.replication.contracts.levels",
    "matchengine.library:Node": "matchengine:Node",
    "matchengine.machine": "matchengine.replication.machines.machine",
    "matchengine.node": "matchengine.replication.node",
    "matchengine.node.engine": "matchengine.replication.contracts.backend",
    "matchengine.node.policy:SnapshotPolicy": "matchengine:SnapshotPolicy",
    "matchengine.printable": "matchengine.util.printable",
    "matchengine.raft": "matchengine.replication.raft",
    "matchengine.raft.commitment": "matchengine.replication.raft.quorum",
    "matchengine.raft.config": "matchengine.replication.raft.settings",
    "matchengine.raft.config:FAST": "matchengine:FAST",
    "matchengine.raft.config:HASHICORP": "matchengine:HASHICORP",
    "matchengine.raft.config:Timing": "matchengine:Timing",
    "matchengine.raft.lag": "matchengine.replication.raft.replication",
    "matchengine.raft.senders": "matchengine.replication.raft.terms",
    "matchengine.replay": "matchengine.tools.replay",
    "matchengine.replay.flash": "matchengine.readers.recordings.flash",
    "matchengine.replay.leaders": "matchengine.tools.replay.run",
    "matchengine.replay.lobster": "matchengine.readers.recordings.lobster",
    "matchengine.replay.lobster_day": "matchengine.readers.recordings.lobster_day",
    "matchengine.replay.lobster_files": "matchengine.readers.recordings.lobster_files",
    "matchengine.replay.order_file": "matchengine.readers.recordings.order_file",
    "matchengine.replay.packed_commands": "matchengine.readers.recordings.workload",
    "matchengine.replay.reports_file": "matchengine.tools.replay.files",
    "matchengine.replay.source": "matchengine.readers.files",
    "matchengine.replay.table_reader": "matchengine.readers.table_reader",
    "matchengine.replay.workload": "matchengine.readers.recordings.workload",
    "matchengine.replica": "matchengine.replication.replica",
    "matchengine.replica.waiting_reads": "matchengine.replication.replica.applier",
    "matchengine.replica.warm_memory": "matchengine.replication.replica.applier",
    "matchengine.replication.contracts.comparable": "matchengine.replication.machines.comparable",
    "matchengine.replication.contracts.defaults": "matchengine.replication.machines.defaults",
    "matchengine.replication.contracts.differences": "matchengine.replication.machines.differences",
    "matchengine.replication.contracts.fields": "matchengine.replication.machines.fields",
    "matchengine.replication.contracts.machine": "matchengine.replication.machines.machine",
    "matchengine.replication.contracts.migrations": "matchengine.replication.machines.migrations",
    "matchengine.replication.contracts.ordering": "matchengine.replication.machines.ordering",
    "matchengine.replication.contracts.placeholders": "matchengine.replication.machines.placeholders",
    "matchengine.replication.contracts.places": "matchengine.replication.machines.places",
    "matchengine.replication.contracts.repairs": "matchengine.replication.machines.repairs",
    "matchengine.replication.contracts.round_trip": "matchengine.replication.machines.round_trip",
    "matchengine.replication.contracts.shapes": "matchengine.replication.machines.shapes",
    "matchengine.replication.contracts.snapshots": "matchengine.replication.machines.snapshots",
    "matchengine.replication.contracts.timers": "matchengine.replication.machines.timers",
    "matchengine.replication.contracts.whole_numbers": "matchengine.replication.machines.whole_numbers",
    "matchengine.replication.transport.nearness": "matchengine.replication.raft.nearness",
    "matchengine.runtime": "matchengine.replication.host",
    "matchengine.runtime.accepted_connections": "matchengine.replication.admission.sockets",
    "matchengine.runtime.config": "matchengine.replication.config",
    "matchengine.runtime.config:NodeConfig": "matchengine:NodeConfig",
    "matchengine.runtime.connection_limit": "matchengine.replication.admission.connections",
    "matchengine.runtime.counted_calls": "matchengine.replication.host.measurements",
    "matchengine.runtime.futures": "matchengine.replication.host.peer_calls",
    "matchengine.runtime.grpc_log": "matchengine.replication.host.run_node",
    "matchengine.runtime.memory_watch": "matchengine.replication.admission.memory_limit",
    "matchengine.runtime.grouped_proposals": "matchengine.replication.ingress.group_commit",
    "matchengine.runtime.metrics": "matchengine.replication.host.measurements",
    "matchengine.runtime.node:Node": "matchengine:RaftNode",
    "matchengine.runtime.node:Services": "matchengine.replication.host.raft_node:AddServices",
    "matchengine.runtime.raft_node:Endpoint": "matchengine.replication.host.host:Endpoint",
    "matchengine.runtime.service_manager": "matchengine.replication.host.run_node",
    "matchengine.runtime.session_limit": "matchengine.replication.admission.quotas",
    "matchengine.runtime.standstills": "matchengine.replication.admission.quotas",
    "matchengine.security": "matchengine.replication.auth",
    "matchengine.security.call_limits": "matchengine.replication.admission.quotas",
    "matchengine.security.caller": "matchengine.replication.admission.caller",
    "matchengine.security.client_rate": "matchengine.replication.admission.quotas",
    "matchengine.security.expiring_calls": "matchengine.replication.admission.expiring_calls",
    "matchengine.security.folder": "matchengine.replication.auth.directory",
    "matchengine.security.guard": "matchengine.replication.admission.guard",
    "matchengine.security.open_calls": "matchengine.replication.admission.connections",
    "matchengine.security.request_memory": "matchengine.replication.admission.request_memory",
    "matchengine.service": "matchengine.replication.server",
    "matchengine.service.account_reports": "matchengine.venue.server.account_reports",
    "matchengine.service.accounts": "matchengine.venue.server.accounts",
    "matchengine.service.batches": "matchengine.venue.server.batches",
    "matchengine.service.binary_order_entry": "matchengine.venue.server.binary_order_entry",
    "matchengine.service.book_changes": "matchengine.venue.server.book_changes",
    "matchengine.service.brief_answers": "matchengine.venue.server.translation",
    "matchengine.service.exchange_metrics": "matchengine.venue.server.node_exchange",
    "matchengine.service.feeds": "matchengine.venue.server.feeds",
    "matchengine.service.followers": "matchengine.venue.server.subscribers",
    "matchengine.service.gateway_sessions": "matchengine.venue.server.gateway_sessions",
    "matchengine.service.grants": "matchengine.venue.server.accounts",
    "matchengine.service.health": "matchengine.replication.server.standard_services",
    "matchengine.service.idle_sessions": "matchengine.replication.server.sessions",
    "matchengine.service.instrument_rules": "matchengine.venue.server.instrument_rules",
    "matchengine.service.instrument_status": "matchengine.venue.server.instrument_status",
    "matchengine.service.instruments": "matchengine.venue.server.instrument_rules",
    "matchengine.service.leader_port": "matchengine.venue.server.binary_order_entry",
    "matchengine.service.level_changes": "matchengine.venue.server.price_level_changes",
    "matchengine.service.level_checks": "matchengine.replication.server.checks",
    "matchengine.service.many_reports": "matchengine.venue.server.many_reports",
    "matchengine.service.market_data": "matchengine.venue.server.market_data",
    "matchengine.service.node_exchange": "matchengine.venue.server.node_exchange",
    "matchengine.service.open_orders": "matchengine.venue.server.translation",
    "matchengine.service.order_changes": "matchengine.venue.server.order_changes",
    "matchengine.service.order_endings": "matchengine.venue.server.node_exchange",
    "matchengine.service.order_entry": "matchengine.venue.server.order_entry",
    "matchengine.service.order_entry_port": "matchengine.venue.server.order_entry_port",
    "matchengine.service.order_rate": "matchengine.venue.server.batches",
    "matchengine.service.packed_reports": "matchengine.venue.server.account_reports",
    "matchengine.service.reads:reach_read_index": "matchengine.compat:reach_read_index; node.read_index()",
    "matchengine.service.reflection": "matchengine.replication.server.standard_services",
    "matchengine.service.retriable": "matchengine.replication.server.errors",
    "matchengine.service.stats": "matchengine.replication.server.admin",
    "matchengine.service.strict": "matchengine.replication.server.checks",
    "matchengine.service.trade_stream": "matchengine.venue.server.trade_stream",
    "matchengine.service.translation": "matchengine.venue.server.translation",
    "matchengine.service.typed_values": "matchengine.venue.server.typed_values",
    "matchengine.service.work_share": "matchengine.venue.server.work_share",
    "matchengine.sessions": "matchengine.replication.sessions",
    "matchengine.sessions.gathered": "matchengine.replication.sessions.grouped",
    "matchengine.sessions.gathered_execution": "matchengine.replication.sessions.grouped",
    "matchengine.sessions.idle": "matchengine.replication.ingress.session_expiry",
    "matchengine.state_machine": "matchengine.replication.contracts.state_machine",
    "matchengine.storage": "matchengine.replication.storage",
    "matchengine.storage.contracts": "matchengine.replication.contracts.storage",
    "matchengine.storage.peers_json": "matchengine.replication.storage.peers_file",
    "matchengine.storage.spare_files": "matchengine.replication.storage.files",
    "matchengine.testing.simulator.coverage": "matchengine.testing.simulator.campaign",
    "matchengine.testing.simulator.moments": "matchengine.testing.simulator.context",
    "matchengine.testing.simulator.service_call": "matchengine.testing.simulator.simulated_network",
    "matchengine.testing.simulator.trace_columns": "matchengine.testing.simulator.timeline",
    "matchengine.testing.simulator.watchdog": "matchengine.testing.simulator.simulation",
    "matchengine.testing.simulator.weather": "matchengine.testing.simulator.links",
    "matchengine.tools.demo.agents": "matchengine.up.traders.agents",
    "matchengine.tools.demo.market": "matchengine.up.traders.market",
    "matchengine.tools.faults": "matchengine.bot_testing.embedded.faults",
    "matchengine.tools.replay.flash": "matchengine.readers.recordings.flash",
    "matchengine.tools.replay.lobster": "matchengine.readers.recordings.lobster",
    "matchengine.tools.replay.lobster_day": "matchengine.readers.recordings.lobster_day",
    "matchengine.tools.replay.lobster_files": "matchengine.readers.recordings.lobster_files",
    "matchengine.tools.replay.order_file": "matchengine.readers.recordings.order_file",
    "matchengine.tools.replay.table_reader": "matchengine.readers.table_reader",
    "matchengine.tools.replay.table_times": "matchengine.readers.table_times",
    "matchengine.tools.replay.workload": "matchengine.readers.recordings.workload",
    "matchengine.transport": "matchengine.replication.transport",
    "matchengine.transport.outbound_snapshot": "matchengine.replication.transport.outbound",
    "matchengine.transport.reachability": "matchengine.replication.transport.pending",
    "matchengine.typed_records": "matchengine.venue.typed_records",
    "matchengine.up.advances": "matchengine.bot_testing.embedded.advances",
    "matchengine.up.backstop": "matchengine.up.flows.backstop",
    "matchengine.up.bookmarks": "matchengine.up.flows.bookmarks",
    "matchengine.up.candle_columns": "matchengine.up.flows.candle_columns",
    "matchengine.up.candle_file": "matchengine.up.flows.candle_file",
    "matchengine.up.candle_flow": "matchengine.up.flows.candle_flow",
    "matchengine.up.candle_formats": "matchengine.up.flows.candle_formats",
    "matchengine.up.candle_rows": "matchengine.up.flows.candle_rows",
    "matchengine.up.clock": "matchengine.up.flows.clock",
    "matchengine.up.contract_index": "matchengine.up.flows.contract_index",
    "matchengine.up.control_routes": "matchengine.bot_testing.embedded.control_routes",
    "matchengine.up.controls": "matchengine.bot_testing.embedded.controls",
    "matchengine.up.embedded": "matchengine.bot_testing.embedded.venue",
    "matchengine.up.events": "matchengine.up.flows.events",
    "matchengine.up.flows": "matchengine.up.flows.flows",
    "matchengine.up.market_access": "matchengine.up.flows.market_access",
    "matchengine.up.node_access": "matchengine.up.flows.node_access",
    "matchengine.up.order_rules": "matchengine.up.flows.order_rules",
    "matchengine.up.past": "matchengine.up.flows.past",
    "matchengine.up.price_mover": "matchengine.up.flows.price_mover",
    "matchengine.up.quiet_run": "matchengine.up.flows.quiet_run",
    "matchengine.up.recorded_prices": "matchengine.up.flows.recorded_prices",
    "matchengine.up.recording": "matchengine.up.flows.recording",
    "matchengine.up.records": "matchengine.bot_testing.embedded.records",
    "matchengine.up.request_log": "matchengine.bot_testing.embedded.request_log",
    "matchengine.up.views": "matchengine.bot_testing.embedded.views",
    "matchengine.user_files": "matchengine.util.user_files",
    "matchengine.venue.journal.queries:MAX_SCAN_BYTES": "matchengine.venue.journal.pages:MAX_SCAN_BYTES",
    "matchengine.venue.journal.queries:TickCandle": "matchengine.venue.journal.trade_queries:TickCandle",
    "matchengine.venue.journal.queries:TradeQuery": "matchengine.venue.journal.pages:TradeQuery",
    "matchengine.venue.journal.queries:candles": "matchengine.venue.journal.trade_queries:candles",
    "matchengine.venue.journal.queries:trades": "matchengine.venue.journal.trade_queries:trades",
    "matchengine.web": "matchengine.gateways.web",
    "matchengine.web.operations": "matchengine.gateways.web.spot.operations",
    "matchengine.web.server": "matchengine.gateways.web.serving",
    "matchengine.web.signed_calls": "matchengine.gateways.web.server.operations",
}

#: The modules whose ``__all__`` is the public API, in the order of docs/reference/releases.md.
PUBLIC_MODULES: Final = (
    "matchengine",
    "matchengine.book",
    "matchengine.sync",
    "matchengine.store",
    "matchengine.client",
    "matchengine.data",
    "matchengine.exchange.codec",
    "matchengine.cluster.local",
    "matchengine.service",
    "matchengine.cli.serving",
    "matchengine.testing",
    "matchengine.testing.simulator",
)
#: The public modules that define none of their names themselves.
_FACADES: Final = ("matchengine", "matchengine.client", "matchengine.service")

#: Flags that are gone, by command: each stands for this value of another option.
FLAGS: Final = {"submit": {"ioc": ("tif", "ioc")}}

#: The defaults of settings that have no effect.
QUIET_SHARE: Final = 50
FEED_BATCHES: Final = 1_000_000


def no_effect(old: str, *, is_used: bool = True) -> None:
    """Warn of a setting, an argument or a member whose mechanism is gone."""
    if is_used:
        _deprecated(f"{old} is deprecated and has no effect")


def _warn(old: str, new: str) -> None:
    _deprecated(f"{old} is deprecated; use {new}")


def _deprecated(text: str) -> None:
    """Warn at the nearest line that is not ours; Python shows that in a main program and in tests."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001 - documented, in spite of its name
    level, ours = 1, ("matchengine", "importlib", "cyclopts")  # above cyclopts is the main program of a command
    while frame and (module := frame.f_globals.get("__name__", "")).partition(".")[0] in ours:
        # The module warnings does not count the frames of the import system.
        level += not module.startswith("importlib._bootstrap")
        frame = frame.f_back
    warnings.warn(text, DeprecationWarning, stacklevel=level)


def _find(place: str) -> Any:
    """The object at ``module`` or ``module:name``."""
    module, _, name = place.partition(":")
    return getattr(import_module(module), name) if name else import_module(module)


# --- modules and names ---------------------------------------------------------------------


def keep_moved(module: str) -> None:
    """Let ``module`` hand out the names and submodules that it has lost."""
    names = vars(sys.modules[module])
    names["__getattr__"] = partial(_moved_name, module)
    # Python binds a submodule to its name at the first import, which must not hide a function of that name later.
    for name in names.get("__all__", ()):
        if _successor(f"{module}.{name}"):
            function = names[name]
            import_module(f"{module}.{name}")
            names[name] = function


def _successor(module: str) -> str:
    """The module that has taken the place of ``module``, or ``""``."""
    if module in MOVED:
        return MOVED[module]
    package, _, name = module.rpartition(".")
    parent = _successor(package) if package else ""
    if not (parent and _is_package(parent)):
        return ""
    # The successor may have sorted its modules into folders since.
    modules = _find("pkgutil:iter_modules")(import_module(parent).__path__)
    folders = [f"{parent}.{each.name}" for each in modules if each.ispkg]
    return next((f"{place}.{name}" for place in (parent, *folders) if find_spec(f"{place}.{name}")), "")


def _is_package(module: str) -> bool:
    spec = find_spec(module)
    return spec is not None and spec.submodule_search_locations is not None


def _moved_name(module: str, name: str) -> Any:
    successor = _successor(module)
    if name == "__path__" and (_has_moved(f"{module}.") or (successor and _is_package(successor))):
        return []  # Python looks for submodules in packages only
    if name == "__all__" and successor:
        return [each for each in dir(_find(successor)) if not each.startswith("_")]
    new = MOVED.get(f"{module}:{name}")
    if not new and successor and not name.startswith("__") and hasattr(_find(successor), name):
        new = f"{successor}:{name}"
    if not new:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    place, _, advice = new.partition("; ")
    _warn(f"{module}.{name}", advice or _public_place(place).replace(":", "."))
    return _find(place)


def _public_place(place: str) -> str:
    """Where a public module offers the object at ``module:name``; ``place`` itself if none does."""
    found, name = _find(place), place.partition(":")[2]
    # The others count only if they are loaded: importing them here would load optional packages.
    for module in chain(map(import_module, _FACADES), map(sys.modules.get, PUBLIC_MODULES)):
        if module and name in getattr(module, "__all__", ()) and getattr(module, name) is found:
            return f"{module.__name__}:{name}"
    return place


def _has_moved(*prefixes: str) -> bool:
    return any(old.startswith(prefixes) for old in MOVED)


class MovedModules:
    """Finder and loader of the modules in :data:`MOVED`.

    Each is an empty module that hands out the objects of its successors, so no source is ever executed twice.
    """

    @classmethod
    def install(cls) -> None:
        """Python asks the last finder only for modules that no other has, so other imports cost nothing more."""
        sys.meta_path.append(cls)

    @classmethod
    def find_spec(cls, name: str, _path: Sequence[str] | None, _target: ModuleType | None = None) -> ModuleSpec | None:
        """See :class:`importlib.abc.MetaPathFinder`."""
        if name.startswith("matchengine.") and (_successor(name) or _has_moved(f"{name}:", f"{name}.")):
            return ModuleSpec(name, cast("Any", cls))
        return None

    @staticmethod
    def create_module(_spec: ModuleSpec) -> None:
        """See :class:`importlib.abc.Loader`."""

    @staticmethod
    def exec_module(module: ModuleType) -> None:
        """See :class:`importlib.abc.Loader`."""
        keep_moved(module.__name__)


async def reach_read_index(node: Any) -> Any:
    """A function that has become a method."""
    return await node.read_index()


# --- members -------------------------------------------------------------------------------


class OldRaftNodeMembers:
    """What :class:`matchengine.RaftNode` showed of its inside."""

    @property
    def commands(self: Any) -> Any:
        """Proposes commands of client sessions with a callback for each."""
        _warn("RaftNode.commands", "RaftNode.propose_command")
        return self.group.commands

    @property
    def turns(self) -> Any:
        """Has no effect: all work begins at once."""
        no_effect("RaftNode.turns")
        return SimpleNamespace(
            ask=lambda _client: True,
            give=lambda _client, turns: [turn.set_result(None) for turn in turns if not turn.done()],
            **dict.fromkeys(("go_on", "wait_in_line"), _return_at_once),
            **dict.fromkeys(("count", "answer", "replicate"), lambda *_: None),
            **dict.fromkeys(("has_busy_client", "is_giving_way"), False),
        )

    @property
    def port_watch(self) -> Any:
        """Has no effect: the node keeps its limits by itself."""
        no_effect("RaftNode.port_watch")
        return SimpleNamespace(**dict.fromkeys(("over_memory", "over_grpc", "over_order_entry"), _return_at_once))


async def _return_at_once(*_: object) -> None:
    pass


class OldNodeMembers:
    """What :class:`matchengine.Node` had as a subclass of :class:`matchengine.RaftNode`."""

    def _old(self: Any, member: str, new: str) -> Any:
        _warn(f"Node.{member}", new)
        return getattr(self._raft, member)

    def propose(self: Any, data: bytes, extensions: bytes = b"") -> Any:
        """Execute one command; the future gets its index and result, or an error as that of RaftNode."""
        _warn("Node.propose", "Node.client()")
        return self._in_turn(partial(_execute_once, self._raft, data, extensions))

    async def barrier(self) -> Any:
        """Wait until everything proposed before has been applied here; returns the index."""
        return await self._in_turn(self._old("barrier", "Node.read_index"))

    def _in_turn(self, work: Callable[[], Awaitable[Any]]) -> Any:
        """A task for ``work``, which begins when those before it have ended."""
        asyncio = _find("asyncio")
        turn = vars(self).setdefault("_turn", asyncio.Lock())

        async def wait_and_work() -> Any:
            async with turn:
                return await work()

        return asyncio.create_task(wait_and_work())

    async def change_membership(self, change: Any) -> Any:
        """See RaftNode."""
        return await self._old("change_membership", "Node.add_voter, add_nonvoter, demote or remove")(change)

    async def confirm_read_index(self) -> Any:
        """See RaftNode."""
        return await self._old("confirm_read_index", "Node.read_index")()

    async def wait_applied(self, index: int) -> Any:
        """See RaftNode."""
        return await self._old("wait_applied", "Node.read_index")(index)

    async def shutdown(self, linger_s: float) -> None:
        """See RaftNode."""
        await self._old("shutdown", "Node.stop")(linger_s)

    def stopped(self, error: Exception) -> None:
        """See RaftNode."""
        self._old("stopped", "Node.stop")(error)

    def soft_state_changed(self, state: Any) -> None:
        """See RaftNode."""
        self._old("soft_state_changed", "Node.on_leadership")(state)

    @property
    def machine_is_readable(self) -> Any:
        """See RaftNode."""
        return self._old("machine_is_readable", "Node.read_index")


async def _execute_once(node: Any, command: bytes, extensions: bytes) -> Any:
    """The machine of a Node sees only the commands of sessions, so this one gets a session of its own."""
    library, sessions = _find("matchengine"), _find("matchengine.replication.sessions")

    async def ask(envelope: bytes, extensions: bytes = b"") -> Any:
        answer = sessions.decode_answer((await node.propose_envelope(envelope, extensions)).result)
        if answer.status is not sessions.SESSION_OK:
            raise library.RefusedError(f"propose: the cluster refuses the session: {answer.status.name}")
        return answer

    draw_id = _find("matchengine.replication.server.sessions:draw_session_id")
    session = (await ask(sessions.open_envelope("propose", draw_id()))).value
    try:
        checked = node.machine.checked(sessions.SessionCommand(session, 1, 0, command))
        answer = await ask(checked.envelope(), extensions)
    finally:
        with contextlib.suppress(library.MatchEngineError):  # then it expires
            await ask(sessions.close_envelope(session))
    return _find("matchengine.replication.contracts.backend:Outcome")(
        answer.value, _find("matchengine.util.answers:whole")(answer.payload)
    )


# --- arguments, flags and keys -------------------------------------------------------------


def order_terms(terms: Mapping[str, Any]) -> Any:
    """The terms of ``ExchangeClient.new_order``, with a time in force in the place of ``ioc``."""
    if "ioc" not in terms:
        return terms
    _warn("ioc=", "time_in_force=IOC")
    others = {name: value for name, value in terms.items() if name != "ioc"}
    return {**others, "time_in_force": _find("matchengine:IOC")} if terms["ioc"] else others


def workload_command(workload: Any) -> Callable[..., bytes]:
    """The method ``command`` of a simulator's workload, which takes ``known`` even if it was written without."""
    command: Callable[..., bytes] = workload.command
    try:
        inspect.signature(command, annotation_format=Format.FORWARDREF).bind("chance", "client", "number", "known")
    except TypeError:
        _warn(f"{type(workload).__name__}.command(chance, client, number)", "command(chance, client, number, known)")
        return lambda chance, client, number, _known: command(chance, client, number)
    return command


def without_known[F: Callable[..., Any]](command: F) -> F:
    """Let callers leave ``known`` out.  Type checkers would demand a default in the source of all workloads."""
    command.__defaults__ = (None,)
    return command


def old_flags[F: Callable[..., Any]](command: F) -> F:
    """``command`` with its :data:`FLAGS`, which its help does not show."""
    flags, signature = FLAGS[command.__name__], inspect.signature(command)

    @wraps(command)
    def run(*arguments: Any, **options: Any) -> Any:
        for flag, (option, value) in flags.items():
            if options.pop(flag, False):
                if options.setdefault(option, value) != value:
                    raise ValueError(f"--{flag} is --{option} {value}, but --{option} is {options[option]}; give one")
                # By default, Python shows the deprecations of the main program only.
                text = f"--{flag} is deprecated; use --{option} {value}"
                warnings.warn_explicit(text, DeprecationWarning, "<command line>", 1, module="__main__")
        return command(*arguments, **options)

    hidden = Annotated[bool, _find("cyclopts:Parameter")(negative="", show=False)]
    added = [
        inspect.Parameter(flag, inspect.Parameter.KEYWORD_ONLY, default=False, annotation=hidden) for flag in flags
    ]
    vars(run)["__signature__"] = signature.replace(parameters=[*signature.parameters.values(), *added])
    run.__annotations__ = {**command.__annotations__, **dict.fromkeys(flags, hidden)}
    return cast("F", run)


def with_old_status_keys(status: Any) -> dict[str, Any]:
    """A line of ``cluster status --json``.  It cannot warn: there is no telling which keys its reader wants."""
    keys: dict[str, Any] = msgspec.to_builtins(status)
    old = {key: keys[f"{key}_index"] for key in ("last", "commit", "applied", "snapshot")}
    contact_ms = status.last_contact_ms
    contact = "" if not status.answers else "never" if contact_ms is None else f"{contact_ms:.0f} ms"
    return {**keys, **old, "last_contact": contact}
