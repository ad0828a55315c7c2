"""Orders through the client of a gateway."""

import time

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.gateway_client import GatewayClient


def new_key(number=0):
    return pb.IdempotencyKey(name=number.to_bytes(16), made_time=time.time_ns())


def session_of(gateway):
    return gateway._client.session


def next_numbers(gateway):
    """The fields of a request that takes the next sequence of a gateway's session."""
    session = session_of(gateway)
    return {"session_id": session.session_id, "sequence": session.acknowledged + 1}


class ThroughGateway(ExchangeClient):
    """An ExchangeClient whose orders go through its ``gateway``."""

    def __init__(self, addresses, *, account, **options):
        super().__init__(addresses, account=account)
        self.gateway = GatewayClient(addresses, **options)

    async def send(self, commands, key=None):
        return [row.message() for row in await self.gateway.execute(commands, key=key)]

    async def close(self):
        await self.gateway.close()
        await super().close()
