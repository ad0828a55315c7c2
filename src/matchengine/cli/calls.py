"""Run a command's calls with a client or a reader of the exchange, which is closed afterwards."""

from collections.abc import Awaitable, Callable

from matchengine.cli.loop import run
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader


def with_client[T](
    addresses: str, tls: str, call: Callable[[ExchangeClient], Awaitable[T]], *, name: str, account: int = 1
) -> T:
    """The result of ``call`` in a new session.  Operators see the session's ``name`` in ``matchengine actions``."""

    async def in_session() -> T:
        async with ExchangeClient(addresses, tls=tls, account=account, name=name) as client:
            return await call(client)

    return run(in_session())


def with_reader[T](
    addresses: str,
    tls: str,
    call: Callable[[ExchangeReader], Awaitable[T]],
    *,
    account: int = 1,
    cluster: ClusterIdentity | None = None,
) -> T:
    """The result of ``call`` with a new reader for ``account``."""

    async def read() -> T:
        async with ExchangeReader(addresses, tls=tls, account=account, cluster=cluster) as reader:
            return await call(reader)

    return run(read())
