"""Subtle bugs of binary order entry, at both ends of its connections."""

from planting import F, Planted, edited, like, steady

from matchengine.replication.client.commands.order_entry_frames import OrderEntryFrames
from matchengine.replication.ingress.order_connection import OrderConnection
from matchengine.replication.ingress.order_frames import FrameReader
from matchengine.replication.ingress.slices import slices
from matchengine.testing.simulator.timeline import MS

#: Clients with so much in flight that their connections are full now and then.
talkative = like(steady, think_us=20 * MS, order_entry=0.5)

ORDER_ENTRY = (
    Planted("bytes of the next frame are forgotten", "", "progress",
            edited(FrameReader.feed, {"self._data[self._at :] + data if self._at < len(self._data) else data": "data"}),
            (F.SUCCESSION,), habits=talkative, saying="refused: length"),
    Planted("a full connection reads no more", "", "progress",
            edited(OrderConnection._read_on, {"if self._is_paused and": "if False and"}),
            (F.SUCCESSION,), habits=talkative, saying=r"forgets a connection that owes \[\]"),
    Planted("answers wait for ever after a client has caught up", "", "progress",
            edited(OrderConnection.resume_writing, {"if not self._is_due:": "if False:"}),
            (F.SUCCESSION,), habits=talkative, saying=r"forgets a connection that owes \[\d", seed=3),
    Planted("a client is answered in the order of the results", "", "progress",
            edited(OrderConnection.settled, {
                "if self._unanswered and self._unanswered[0] is request:":
                "if self._unanswered:\n        self._unanswered.remove(request)\n"
                "        self._unanswered.appendleft(request)"}),
            (F.SUCCESSION,), habits=talkative, saying=r"answers \d+ on a connection that owes"),
    Planted("a slice is sent again from the beginning", "", "acknowledged commands kept",
            edited(slices, {"start = header + position * unit": "start = header"}),
            (F.SUCCESSION, F.KILL), habits=talkative, seed=2),
    Planted("the first slice counts as a whole answer", "", "acknowledged commands kept",
            edited(OrderEntryFrames._take, {"response.more or response.position": "response.position"}),
            (F.SUCCESSION,), habits=talkative),
    Planted("orders acknowledge their own answers", "", "held answers",
            edited(OrderEntryFrames.next_to_write, {"commands.acknowledged,": "numbered.sequence,"}),
            (F.SUCCESSION,), habits=talkative),
)  # fmt: skip
