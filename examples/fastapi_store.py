"""A FastAPI program whose three processes share settings and a leader, without a database.

Each process contains a node of the store.  Start them together: python examples/fastapi_store.py a, b and c.
"""

import argparse
import asyncio
import logging
from contextlib import asynccontextmanager, suppress

import uvicorn
from fastapi import FastAPI, HTTPException
from fastapi.responses import JSONResponse

from matchengine import MatchEngineError, Node, NodeConfig, RefusedError, RejectedError
from matchengine.store import Store, StoreClient

NAMES = ("a", "b", "c")


async def lead(store: StoreClient, name: str) -> None:
    """Work that only one of the processes does at a time."""
    while True:
        try:
            async with store.campaign("leader", name, ttl_s=5) as leader:
                while not await leader.wait_lost(timeout_s=1):
                    await store.put("last-run", name, fence=leader.token)
        except MatchEngineError as error:
            logging.getLogger(__name__).warning("%s campaigns again: %s", name, error)
            await asyncio.sleep(1)


def create_app(config: NodeConfig) -> FastAPI:
    # Opening the client waits until a second process has started.
    store = StoreClient(list(config.members.values()), timeout_s=30)

    @asynccontextmanager
    async def lifespan(_app: FastAPI):
        async with Node(config, Store()):
            await store.open()
            leading = asyncio.create_task(lead(store, config.id))
            yield
            leading.cancel()
            await asyncio.wait([leading])
            with suppress(TimeoutError):  # the last process has no majority that could close its session
                await asyncio.wait_for(store.close(), 2)

    app = FastAPI(lifespan=lifespan)

    @app.exception_handler(MatchEngineError)
    async def explain(_request, error: MatchEngineError) -> JSONResponse:
        return JSONResponse({"detail": str(error)}, 400 if isinstance(error, RejectedError | RefusedError) else 503)

    @app.put("/settings/{key}")
    async def put_setting(key: str, value: str) -> int:
        return await store.put(f"settings/{key}", value)

    @app.get("/settings/{key}")
    async def get_setting(key: str) -> str:
        if (found := await store.get(f"settings/{key}")) is None:
            raise HTTPException(404, f"there is no setting {key!r}")
        return found.value

    @app.get("/leader")
    async def get_leader() -> str | None:
        holder = await store.holder("leader")
        return holder.value if holder else None

    return app


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", choices=NAMES, help="this process; its data are in ./data-NAME")
    parser.add_argument("--ports", type=int, nargs=3, default=[8001, 8002, 8003], help="for HTTP, of a, b and c")
    parser.add_argument("--node-ports", type=int, nargs=3, default=[7001, 7002, 7003], help="for the three nodes")
    options = parser.parse_args()
    members = {name: f"127.0.0.1:{port}" for name, port in zip(NAMES, options.node_ports, strict=True)}
    config = NodeConfig(options.name, members[options.name], f"data-{options.name}", members=members)
    uvicorn.run(create_app(config), port=options.ports[NAMES.index(options.name)])
