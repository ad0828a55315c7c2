"""Requests that are commands of their own, which a gateway sends only for repetitions, but any gRPC client may send."""

from collections.abc import Iterator

import pytest

from matchengine.venue.client.gateway_client import GatewayClient
from matchengine.venue.client.order_wire import Batch
from matchengine.venue.client.request_batches import Outcomes, Request, alone


def send_each_request_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let gateways send no batch with a table."""

    def batches_of(client: GatewayClient, requests: list[Request]) -> Iterator[tuple[Batch, Outcomes]]:
        for request in requests:
            yield alone(request, client._listing), Outcomes([request], is_alone=True)

    monkeypatch.setattr(GatewayClient, "_batches_of", batches_of)
