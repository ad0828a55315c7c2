"""The metrics of a gateway.  The documentation site lists them; it finds them by the names of the calls."""

from collections.abc import Iterator

from prometheus_client.core import Metric
from prometheus_client.process_collector import ProcessCollector

from matchengine.gateways.measurements import GatewayFigures
from matchengine.util.metric_families import durations, family, page_of


def gateway_page(figures: GatewayFigures, *, is_ready: bool) -> bytes:
    """The page for Prometheus."""
    return page_of([*ProcessCollector(registry=None).collect(), *_of_gateway(figures, is_ready=is_ready)])


def _of_gateway(figures: GatewayFigures, *, is_ready: bool) -> Iterator[Metric]:
    text = "Whether the gateway accepts clients, and an empty request has just passed through the cluster."
    yield family("gateway_is_ready", text, is_ready)
    text = "Finished requests of clients, by outcome: ok, rejected, denied, limited, late, overloaded or failed."
    yield family("gateway_requests_total", text, figures.requests.outcomes, "outcome")
    text = "From reading a request until its outcome. FIX messages that are executed together count as the oldest."
    yield durations("gateway_request_seconds", text, figures.requests.durations)
    yield family("gateway_sessions", "FIX clients that are logged on, or open WebSockets.", figures.sessions)
    text = "The backlog: requests that the gateway has read, and that have no outcome yet."
    yield family("gateway_requests_pending", text, figures.pending_requests)
    if figures.oldest_pending_s is not None:
        text = "On a FIX gateway: age of the oldest pending request, or 0."
        yield family("gateway_oldest_pending_seconds", text, figures.oldest_pending_s)
    text = "When a certificate expires; the label is its option: tls, client-tls or https, or such as tls-authority."
    yield family("certificate_expiry_timestamp_seconds", text, figures.certificate_ends, "certificate")
