"""Bugs in batched calls with request ids, of the library and of the exchange."""

from planted_batching import FAILOVERS, failing_over
from planting import Planted, edited, like, several

from matchengine.replication.client.commands.sessionless import execute_batch
from matchengine.replication.server.request_ids import RequestIds as LeaderIds
from matchengine.replication.sessions import SessionLimits
from matchengine.venue.client.exchange import ExchangeClient
from matchengine.venue.client.request_ids import RequestIds as ClientIds

#: With less memory, ids would be forgotten within a run.
with_ids = like(session_limits=SessionLimits())
failing_over_with_ids = like(failing_over, with_ids, client_count=2)


def bug(name, plant, saying, seed=0):
    return Planted(
        name, "", "request ids", plant, FAILOVERS, steps=8000, habits=failing_over_with_ids, seed=seed, saying=saying
    )


LIBRARY = (
    bug("a leader has two commands with one id in flight",
        edited(LeaderIds.execute, {"self._in_flight.get(name)": "None",
                                   "task.add_done_callback(lambda _: self._end(name))": "pass"}), "again|first result"),
    bug("the results of a batch go to its callers backwards",
        edited(execute_batch, {"zip(sent, results,": "zip(reversed(sent), results,"}), "first result|another"),
)  # fmt: skip

EXCHANGE = (
    bug("orders overtake a batch with ids that has to be sent again",
        several(edited(ExchangeClient._send_batch, {"async with self._sending:": "if True:"}),
                edited(ExchangeClient._is_blocked, {"type(each) is CallerWithId": "False"})), "after a later call"),
    bug("two calls with one id share a batch",
        edited(ClientIds._prepare, {"by_id.setdefault(caller.id_key,": "by_id.setdefault(caller.contents_key,"}),
        "again|first result"),
)  # fmt: skip
