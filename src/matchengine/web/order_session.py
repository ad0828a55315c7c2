"""The gateway's session with the exchange, through which the orders of all accounts go."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from math import inf
from typing import Final

from matchengine.client.channel_pool import TlsPath
from matchengine.client.exchange import ExchangeClient
from matchengine.errors import MatchEngineError, NoLeaderError, RefusedError, UnknownOutcomeError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.web.api_errors import ApiError

logger = logging.getLogger(__name__)

#: Less than the time for which clients of Binance wait.
TIMEOUT_S: Final = 8.0
_NOT_SENT: Final = (-1001, "Internal error; unable to process your request.", 503)
_UNKNOWN: Final = "Timeout waiting for response from backend server. Send status unknown; execution status unknown."


class OrderSession:
    """Sends commands, each of which takes effect once, whatever happens to the cluster meanwhile.

    The session is opened for the first command, and again when the cluster has closed it.
    """

    def __init__(self, addresses: Sequence[str], tls: TlsPath) -> None:
        self._addresses = addresses
        self._tls = tls
        self._client: ExchangeClient | None = None
        self._opening = asyncio.Lock()

    async def send(self, command: pb.Command, deadline_s: float = inf) -> pb.SubmitResponse:
        """The answer to a command; it has to come in TIMEOUT_S, and before ``deadline_s``, a time of the event loop.

        ApiError -1007 if it does not: the command may still take effect, once.  ApiError -1001 if there is no session
        in time: nothing was sent.
        """
        return await self.send_together([command], deadline_s)

    async def send_together(self, commands: Sequence[pb.Command], deadline_s: float) -> pb.SubmitResponse:
        """The same for commands between which no other one may come."""
        # One limit for everything: a command must not be sent after its caller has given up.
        now_s = asyncio.get_running_loop().time()
        if now_s > deadline_s:
            raise ApiError(*_NOT_SENT)
        deadline_s = min(deadline_s, now_s + TIMEOUT_S)
        try:
            async with asyncio.timeout_at(deadline_s):
                client = await self._open()
        except TimeoutError as error:
            raise ApiError(*_NOT_SENT) from error
        try:
            async with asyncio.timeout_at(deadline_s):
                return await client.apply(commands)
        except (TimeoutError, UnknownOutcomeError) as error:
            raise ApiError(-1007, _UNKNOWN, 503) from error
        except RefusedError:
            raise
        except MatchEngineError as error:
            # The session has ended, or the cluster does not serve it any more: the next command opens another one.
            logger.warning("the session for orders has ended: %(why)s", {"why": error})
            await self._drop(client)
            raise ApiError(-1007, _UNKNOWN, 503) from error

    async def _open(self) -> ExchangeClient:
        async with self._opening:
            if self._client is None:
                client = ExchangeClient(self._addresses, tls=self._tls, name="web", timeout_s=TIMEOUT_S)
                try:
                    await client.__aenter__()
                except NoLeaderError as error:
                    raise ApiError(*_NOT_SENT) from error
                self._client = client
            return self._client

    async def _drop(self, client: ExchangeClient) -> None:
        if self._client is client:
            self._client = None
            await self._end(client)

    async def close(self) -> None:
        """End the session."""
        if self._client is not None:
            await self._end(self._client)

    async def _end(self, client: ExchangeClient) -> None:
        try:
            await client.close()
        except MatchEngineError as error:
            logger.info("the session for orders was not closed: %(why)s", {"why": error})
