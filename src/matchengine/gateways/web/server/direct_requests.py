"""Lets another HTTP server of the same event loop pass requests to the gateway, without a connection between them."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from aiohttp import web

from matchengine.gateways.web.server.connection_limits import HttpConnection, HttpHandler
from matchengine.util.work_in_flight import wait_until_done


class DirectRequests:
    """The gateway's entrance for the REST requests that another server has received."""

    def __init__(self) -> None:
        self._handle: HttpHandler | None = None
        self._in_flight = set[asyncio.Task[object]]()

    @asynccontextmanager
    async def serving(self, handle: HttpHandler, stop_timeout_s: float) -> AsyncIterator[None]:
        """Take requests during the block.  Then they have ``stop_timeout_s`` to finish."""
        self._handle = handle
        try:
            yield
        finally:
            self._handle = None
            if self._in_flight:
                _, late = await wait_until_done(self._in_flight, timeout_s=stop_timeout_s)
                for task in late:
                    task.cancel()
                await asyncio.gather(*late, return_exceptions=True)

    async def answer(self, request: web.BaseRequest, connection: HttpConnection) -> web.Response:
        """The gateway's response; ConnectionError unless the gateway serves."""
        if self._handle is None:
            raise ConnectionError("the gateway does not serve")
        task = asyncio.current_task()
        assert task is not None
        self._in_flight.add(task)
        try:
            response = await self._handle(request, connection)
        finally:
            self._in_flight.remove(task)
        assert isinstance(response, web.Response)
        return response
