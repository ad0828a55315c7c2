"""Run the marketplace and three nodes on this computer until Ctrl-C.  Their data stay in ./marketplace-data."""

import argparse
import asyncio
import os
from contextlib import suppress
from pathlib import Path

import uvicorn

from matchengine.cluster.local import LocalCluster

DATA = Path("marketplace-data")


async def main(port, node_ports):
    cluster = LocalCluster(3, DATA, addresses=[f"127.0.0.1:{each}" for each in node_ports])
    os.environ["MATCHENGINE_ADDRESSES"] = ",".join(cluster.addresses)
    os.environ["MARKETPLACE_DB"] = str(DATA / "marketplace.db")
    os.environ.setdefault("MARKETPLACE_OPERATOR_TOKEN", "operator")
    os.environ.pop("MATCHENGINE_TLS", None)
    try:
        await cluster.start()
        # Streams of fills never end, so a shutdown must not wait for them.
        await uvicorn.Server(uvicorn.Config("app:app", port=port, timeout_graceful_shutdown=1)).serve()
    finally:
        await cluster.stop()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=8000, help="for HTTP")
    parser.add_argument("--node-ports", type=int, nargs=3, default=[7101, 7102, 7103], help="the same at every start")
    options = parser.parse_args()
    DATA.mkdir(exist_ok=True)
    with suppress(KeyboardInterrupt):
        asyncio.run(main(options.port, options.node_ports))
