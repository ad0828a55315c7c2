"""The blocking version of the store's client, which :mod:`matchengine.sync` exports."""

from collections.abc import AsyncGenerator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, closing, contextmanager
from functools import wraps
from os import PathLike
from typing import Any, Concatenate

from matchengine import BlockingClient, MachineClient
from matchengine.store import client as store


class Lease:
    """The blocking version of :class:`matchengine.store.Lease`.  The client's thread keeps the lease alive."""

    def __init__(self, client: BlockingClient[Any], lease: store.Lease) -> None:
        self._store = client
        self._lease = lease
        self.id = self.token = lease.id

    def __index__(self) -> int:
        return self.id

    @property
    def is_lost(self) -> bool:
        """See :attr:`matchengine.store.Lease.is_lost`."""
        return self._lease.is_lost

    def wait_lost(self, timeout_s: float | None = None) -> bool:
        """See :meth:`matchengine.store.Lease.wait_lost`."""
        return self.is_lost or self._store.run(self._lease.wait_lost(timeout_s))

    def resign(self) -> None:
        """See :meth:`matchengine.store.Lease.resign`."""
        self._store.run(self._lease.resign())


def _holding[**P](
    method: Callable[Concatenate[store.StoreClient, P], AbstractAsyncContextManager[store.Lease]],
) -> Callable[Concatenate[StoreClient, P], AbstractContextManager[Lease]]:
    """The method of the asynchronous client as one for an ordinary ``with``."""

    # As an iteration, it also ends a lease that is granted at the moment of a Ctrl-C.
    @BlockingClient.iterating
    async def hold(client: store.StoreClient, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[store.Lease]:
        async with method(client, *args, **kwargs) as lease:
            yield lease

    @wraps(method)
    @contextmanager
    def call(self: StoreClient, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[Lease]:
        with closing(hold(self, *args, **kwargs)) as leases:
            yield Lease(self, next(leases))

    return call


class StoreClient(BlockingClient[store.StoreClient]):
    """The blocking version of :class:`matchengine.store.StoreClient`."""

    _connects_itself = True

    def __init__(
        self,
        addresses: str | Sequence[str] | MachineClient[Any, Any],
        *,
        name: str = "",
        timeout_s: float = store.TIMEOUT_S,
        tls: str | PathLike[str] = "",
    ) -> None:
        super().__init__(store.StoreClient(addresses, name=name, timeout_s=timeout_s, tls=tls))

    apply = BlockingClient.calling(store.StoreClient.apply)
    get = BlockingClient.calling(store.StoreClient.get)
    get_prefix = BlockingClient.calling(store.StoreClient.get_prefix)
    put = BlockingClient.calling(store.StoreClient.put)
    compare_and_set = BlockingClient.calling(store.StoreClient.compare_and_set)
    delete = BlockingClient.calling(store.StoreClient.delete)
    delete_prefix = BlockingClient.calling(store.StoreClient.delete_prefix)
    watch = BlockingClient.iterating(store.StoreClient.watch)
    watch_prefix = BlockingClient.iterating(store.StoreClient.watch_prefix)
    grant = BlockingClient.calling(store.StoreClient.grant)
    revoke = BlockingClient.calling(store.StoreClient.revoke)
    lease = _holding(store.StoreClient.lease)
    lock = _holding(store.StoreClient.lock)
    campaign = _holding(store.StoreClient.campaign)
    holder = BlockingClient.calling(store.StoreClient.holder)
    observe = BlockingClient.iterating(store.StoreClient.observe)
