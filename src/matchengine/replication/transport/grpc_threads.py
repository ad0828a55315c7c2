"""Keeps gRPC's threads from crashing or hanging a program that forks, or that runs under gevent.

All channels and servers of ``grpc.aio`` in a process share one thread, the poller, which lives as long as any of them.
After a fork, gRPC starts its other threads again in the child, but not the poller.

Rules of this file.  The program owns gRPC's settings, so none is changed here.  No fork hook is installed until this
package creates its first channel or server.  If the poller cannot run, :func:`guarded` and
:func:`require_grpc_threads` raise RefusedError, so that their callers do not hang.

gRPC has no public way to find, stop or restart the poller.  So three functions go beyond public interfaces, and each
says why: ``_protect_poller_stack``, ``_refuse_new_endpoints`` and ``_has_lost_poller``.
"""

import gc
import os
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Final, NoReturn

import grpc

from matchengine.errors import RefusedError
from matchengine.replication.transport.wake_ups import draining_wake_ups
from matchengine.util import system

_REMEDY: Final = 'close and drop them before the fork, or start processes with the method "spawn"'
_GEVENT_REMEDY: Final = "call patch_all(thread=False, queue=False), or use a process without gevent"
#: The function that the poller's thread runs.
_POLLER: Final = "_poll_wrapper"


class _Endpoints:
    """The channels and servers ("endpoints") that this package has created."""

    def __init__(self) -> None:
        self._has_fork_hooks = False
        #: The id of the process that created the newest endpoint.
        self.process = 0
        self.alive = weakref.WeakSet[object]()
        #: The endpoints that were alive when this process was forked.
        self._inherited: list[object] = []
        #: Whether a channel or server was closed since ``_prepare_fork`` last collected garbage.
        self.may_have_garbage = False
        #: Whether the poller may have started since the last fork.
        self._is_poller_new = False

    def add(self, endpoint: object) -> None:
        """Note a new channel or server."""
        self.process = os.getpid()
        if not self._has_fork_hooks:
            self._has_fork_hooks = True
            system.on_fork(before=self._prepare_fork, in_child=self._abandon_poller)
        if not self.alive:
            self._is_poller_new = True
        self.alive.add(endpoint)

    def _prepare_fork(self) -> None:
        if self.alive and self.may_have_garbage:
            self.may_have_garbage = False
            gc.collect()  # the poller ends when the last endpoint is freed, not when it is closed
        self._protect_poller_stack()

    def _protect_poller_stack(self) -> None:
        """Keep the child's threads off the poller's stack, by raising the default size of stacks by one page.

        In the child, gRPC fails the calls in flight, and wakes the poller through a structure on the poller's stack.
        If a new thread has reused that stack, the child crashes, even if it never uses gRPC.  A larger default size
        prevents the reuse.  The public alternatives do not work: ``threading.stack_size`` does not affect gRPC's own
        threads, and disabling gRPC's fork handlers makes the child's synchronous calls hang.
        """
        if self._is_poller_new:
            self._is_poller_new = False
            system.retire_thread_stacks()

    def _abandon_poller(self) -> None:
        # Freeing the last endpoint joins the poller, which does not exist in the child.  So keep the endpoints alive.
        self._inherited = list(self.alive)
        if self._inherited:
            self._refuse_new_endpoints()

    def _refuse_new_endpoints(self) -> None:
        """Raise RefusedError whenever the program itself creates a ``grpc.aio`` channel or server in this child.

        Such an endpoint would hang because of this package's inherited endpoints.  The program's own endpoints do not
        pass through :func:`guarded`, and gRPC has no hook for their creation, so their classes are patched.
        """
        for kind in (grpc.aio.Channel, grpc.aio.Server):
            kind.__new__ = self._refuse_aio  # type: ignore[method-assign]

    def _refuse_aio(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise RefusedError(
            f"this process was forked from process {self.process} while that had a client or a node of "
            f"matchengine, and the channels and servers of grpc.aio do not survive this; {_REMEDY}"
        )


_endpoints: Final = _Endpoints()


def guarded[E](make: Callable[[], E]) -> E:
    """Create a channel or server with ``make`` and track it; raises like :func:`require_grpc_threads`."""
    require_grpc_threads()
    with draining_wake_ups():
        endpoint = make()
    _endpoints.add(endpoint)
    return endpoint


def note_closed_endpoint() -> None:
    """Request a garbage collection before the next fork, so that closed endpoints do not block gRPC in the child."""
    _endpoints.may_have_garbage = True


def require_grpc_threads() -> None:
    """Raise RefusedError, with the cause, if gRPC's threads cannot run in this process."""
    # Process ids are compared, because a server that forks in C may not run Python's hooks.
    if _endpoints.alive and _endpoints.process != os.getpid():
        raise RefusedError(
            f"this process was forked from process {_endpoints.process} while that had a client or a node, and "
            f"gRPC does not survive this; {_REMEDY}"
        )
    if _endpoints.alive:
        return  # the poller runs
    if _has_gevent_patched("threading"):  # a poller that is a greenlet never yields
        raise RefusedError(f"gevent has patched this program's threads, and gRPC needs real ones; {_GEVENT_REMEDY}")
    if _has_lost_poller():
        raise RefusedError(
            "this process was forked while its parent had a channel or a server of grpc.aio, and gRPC does not "
            f"survive this; {_REMEDY}"
        )


def require_node_threads() -> None:
    """Like :func:`require_grpc_threads`, for a node, which also uses thread pools."""
    require_grpc_threads()
    if _has_gevent_patched("queue"):
        raise RefusedError(f"gevent has patched this program's queues, which a node's threads need; {_GEVENT_REMEDY}")


def _has_gevent_patched(module: str) -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched(module))


def _has_lost_poller() -> bool:
    """Whether this process was forked while a poller ran for the program's own ``grpc.aio`` channels or servers.

    A fork hook cannot detect this, because this package may be imported only in the child, and ``threading.enumerate``
    omits the parent's threads.  But Python keeps a private set of all thread objects, and a thread object keeps its
    target function until the function returns.  Should Python or gRPC rename these, the result is False, and nothing is
    refused.
    """
    known = getattr(threading, "_dangling", None)
    # Copy the set atomically, because other threads may add to it.
    threads = [reference() for reference in list(getattr(known, "data", ()))]
    started = {thread for thread in threads if thread is not None and thread.ident is not None}
    gone = started - set(threading.enumerate())
    return any(getattr(getattr(thread, "_target", None), "__name__", "") == _POLLER for thread in gone)
