"""A FIX session: the numbers of its messages, and what was sent, over any number of connections.

Rules of this file.  Messages are processed in the order of their numbers.  One that comes too early waits until those
before it have been sent again.  One that comes too late is ignored if its sender says so (PossDupFlag); otherwise the
two sides disagree about the numbers, and the connection ends.  Messages of the application and Rejects are sent again;
all others are replaced by a gap fill.  A ResendRequest and a Logout are answered whatever their number is, because each
side may have to ask for something before it can deliver what the other has asked for.  A session that another process
has begun also asks for messages that were processed there, because their answers may be lost.  No change of the numbers
lets a message pass in silence: one that cannot be executed safely is answered without that.  A gap that the other side
does not fill ends the connection, because every later cancel would wait behind it.  Only a cancel overtakes, and only a
long gap.  It keeps its turn as well, because the gap may hold an order that it has to end.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

import msgspec

from matchengine.gateways.fix.client_clock import ClientClock
from matchengine.gateways.fix.codec import BEGIN, Fields, Message, frame, pack
from matchengine.gateways.fix.dictionary import (
    COMP_ID,
    INVALID_TYPE,
    OTHER,
    SENDING_TIME,
    WRONG_VALUE,
    Dictionary,
    Problem,
    SessionRejectReason,
)
from matchengine.gateways.fix.fix42 import FIX_42, TYPES_42, from_42, to_42
from matchengine.gateways.fix.messages import REQUEST_IDS
from matchengine.gateways.fix.resend_parts import ResendParts
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time, parse_time

HEARTBEAT: Final = "0"
TEST_REQUEST: Final = "1"
RESEND_REQUEST: Final = "2"
REJECT: Final = "3"
SEQUENCE_RESET: Final = "4"
LOGOUT: Final = "5"
LOGON: Final = "A"
BUSINESS_REJECT: Final = "j"
_SESSION_TYPES: Final = frozenset([HEARTBEAT, TEST_REQUEST, RESEND_REQUEST, REJECT, SEQUENCE_RESET, LOGOUT, LOGON])
_ALWAYS_ANSWERED: Final = frozenset([LOGOUT, RESEND_REQUEST])
#: All message types, by the BeginString of each version that is offered.
_TYPES: Final = {
    FIX_42: TYPES_42,
    BEGIN: TYPES_42.union(
        "nopqrstuvwxyz",
        (f"A{letter}" for letter in "ABCDEFGHIJKLMNOPQRSTUVWXYZ"),
        (f"B{letter}" for letter in "ABCDEFGH"),
    ),
}

SECOND: Final = 1_000_000_000
#: How far the clocks of both sides may differ.
_ACCURACY: Final = 120 * SECOND
#: The interval in which the other side is expected to say something, if its HeartBtInt is 0.
_WITHOUT_HEARTBEATS: Final = 30 * SECOND
#: How long the other side may take to answer a Logout.
_LOGOUT: Final = 2 * SECOND
#: After this time, what was not sent again is requested once more.
_RESEND: Final = 10 * SECOND
#: How often a missing message is requested; less often if the answers are garbled, because they will not change.
_MAX_REQUESTS: Final = 6
_MAX_GARBLED_REQUESTS: Final = 2
#: How long the question what the other side has read waits for its answer, before it is asked again.
_QUESTION: Final = 3 * SECOND
#: Messages that are kept for a ResendRequest, and the rest of their row; older ones are replaced by a gap fill.
MAX_KEPT: Final = 10_000
#: Messages of a row, which are kept and forgotten together.
_MAX_IN_ROW: Final = 100
#: Bytes of all kept bodies.  A client may ask for them at once, and is disconnected if they are too many to read.
_MAX_KEPT_BYTES: Final = 4 * 2**20
#: Messages that may wait for those before them; further ones are dropped, because they will be sent again.
_MAX_EARLY: Final = 1_000
#: The numbering of a message that overtakes: no stored number counts it.
_OUT_OF_TURN: Final = -1
#: Bytes that may wait to be taken; a side that causes more of them at a time than this asks for too much.
_MAX_OUTPUT: Final = 16 * 2**20

#: Characters of a text that a message repeats from one that is not valid.  Answers are kept, and could fill the memory.
_MAX_REPEATED: Final = 64
#: Characters of a client's reason in the log, and how many of its rejections are logged in one connection.
_MAX_LOGGED, _MAX_LOGGED_REJECTIONS = 300, 10
#: RefSeqNum, RefMsgType, RefTagID, SessionRejectReason, BusinessRejectReason and Text.
_OF_REJECTIONS: Final = (45, 372, 371, 373, 380, 58)
#: Where an answer goes through other firms: the fields of the request, and those of its answer.
_ROUTES: Final = ((115, 128), (116, 129), (144, 145), (128, 115), (129, 116), (145, 144))


class _SentRow(msgspec.Struct, frozen=True, gc=False):
    """Messages from the number ``first`` on, as they are needed to send them again."""

    first: int
    kind: str
    sending_time: str
    bodies: tuple[str, ...]
    size_bytes: int


class FixSession:
    """The session between ``own_id`` and ``peer_id``.  It goes on where another process has left it.

    Times are in nanoseconds since the epoch.  ``output`` collects the bytes to send on the present connection; the
    owner takes them.  ``numbering`` counts how often the numbers have begun again.  The answers to the other side's
    messages from ``answered`` up to ``next_in`` may be lost: when they are sent again, the application gets them with
    ``is_known``.  So it gets those that were first sent before ``since``, and so belong to an earlier numbering.
    """

    def __init__(
        self,
        own_id: str,
        peer_id: str,
        dictionary: Dictionary,
        *,
        next_in: int = 1,
        next_out: int = 1,
        answered: int | None = None,
        since: int = 0,
    ) -> None:
        self.own_id = own_id
        self.peer_id = peer_id
        self.next_in = next_in
        self.next_out = next_out
        self.output = bytearray()
        self.numbering = 0
        #: The other side has read all messages below this number, as far as it has said.
        self.read = 1
        #: The number of the last message that is kept.
        self.last_kept = 0
        #: The last message that was kept and is not any more; if it was not read, it cannot be sent again.
        self.forgotten = 0
        #: The other side has asked for such a message.  The application resets this, and reports it in new messages.
        self.lacks_some = False
        #: Why the other side has rejected messages.  The application logs and removes these.
        self.complaints: list[str] = []
        self.is_connected = False
        #: When the other side sent its last Logon that began a connection, by its own clock.
        self.began = 0
        #: Why the last connection ended.
        self.reason = ""
        self.dictionary = dictionary
        #: The version of the last Logon that began a connection.
        self._begin = BEGIN
        self._ids = f"49={own_id}\x0156={peer_id}\x01"
        #: From the first of these numbers up to the second one, answers may be lost.
        self._answered, self._known = next_in if answered is None else answered, next_in
        #: When the present numbering began, by the other side's clock; 0 if that is not known.
        self.since = since
        #: Whether the messages from ``_answered`` on may never have been processed; see :meth:`doubt`.
        self._is_in_doubt = False
        #: The number that was expected when the connection began; 0 if the other side cannot have begun again unseen.
        self._first_in = 0
        self._sent: deque[_SentRow] = deque()
        self._kept = self._kept_bytes = 0
        self._heartbeat = 0
        self._heard = self._spoke = 0
        #: When the TestRequest was sent that a silent side has to answer, or 0.
        self._tested = 0
        #: When a Logout was sent that has no answer yet, or 0.
        self._left = 0
        #: Whether messages count.  Those that do not will be sent again, on the next connection.
        self._is_counting = True
        #: Whether the first message of the application ends that.
        self._is_finishing = False
        self._clock: ClientClock
        #: The TestReqID of the last :meth:`ask_whether_read`, and when it was sent.
        self._question = ""
        self._questioned = 0
        #: Messages that came too early; None for those that were answered at once.
        self._early: dict[int, Message | None] = {}
        self._asked = 0
        self._parts = ResendParts()
        #: How many ResendRequests in a row have brought nothing, and what was garbled since the first of them.
        self._vain_requests = 0
        self._garbling = ""
        #: How many messages the other side has rejected in this connection.
        self._rejections = 0

    @property
    def unanswered(self) -> int:
        """The number of the first message whose answer may be lost, or is still to come from the application."""
        return self._answered if self._answered < self._known else self.next_in

    @property
    def has_gap(self) -> bool:
        """Whether the other side has yet to send messages again."""
        return bool(self._early)

    @property
    def is_dismissed(self) -> bool:
        """Whether the connection only waits for the answer to a Logout."""
        return bool(self._left) and not self._is_counting

    def unread(self) -> Iterator[tuple[str, str]]:
        """The types and bodies of the kept messages of which the other side has not said that it has read them."""
        for row in self._sent:
            yield from ((row.kind, body) for body in row.bodies[max(0, self.read - row.first) :])

    def doubt(self) -> None:
        """Ask for all of the other side's messages so far, and only answer them: some may never have come."""
        self._is_in_doubt = True
        self._answered, self._known = 1, max(self._known, self._first_in)
        self._first_in = 0

    # --- the life of a connection ------------------------------------------------------------

    def log_on(self, logon: Message, now: int, *, waited: int = 0) -> bool:
        """Begin a connection with its first message; False, with ``reason``, if that is not valid.

        The Logon has ``waited`` so long since its arrival, which says nothing about the client's clock.
        """
        has_our_ids = (logon.get(Tag.SenderCompID), logon.get(Tag.TargetCompID)) == (self.peer_id, self.own_id)
        self.reason = logon_fault(logon, self.dictionary, now) or ("" if has_our_ids else COMP_ID.text)
        if self.reason:
            return False
        self.is_connected = True
        self._begin = logon.begin
        self.output.clear()
        self._early.clear()
        self._heard = now
        self.began = parse_time(logon.get(Tag.SendingTime))
        self._tested = 0
        self._left = self._asked = self._rejections = 0
        self._parts = ResendParts()
        self._note_progress()
        self._is_counting = True
        self._is_finishing = False
        self._clock = ClientClock(logon, now - waited)
        self._answer_logon(logon, now)
        return True

    def _answer_logon(self, logon: Message, now: int) -> None:
        number = logon.number
        resets = logon.get(Tag.ResetSeqNumFlag) == "Y"
        skipped = self._take_early(max(self._early, default=0) + 1) if resets else []
        if resets:
            # The other side has read what was before when it has read anything that follows.
            self.forgotten = int(self.last_kept >= self.read)
            self.next_in = self.next_out = self._answered = self._known = 1
            self.read, self.last_kept = 1, 0
            self._sent.clear()
            self._kept = self._kept_bytes = 0
            self.numbering += 1
            self._parts = ResendParts()
            self.since = max(self.since, just_after(logon))
        if number < self.next_in:
            self._end_too_low(number, now)
            return
        own = self.next_out
        # After a reset nothing can be missing, and QuickFIX/Go then names 2.
        expected = own if resets else int(logon.get(Tag.NextExpectedMsgSeqNum) or own)
        if expected > own:
            self.log_out(f"NextExpectedMsgSeqNum too high, expecting at most {own} but received {expected}", now)
            self.is_connected = False
            return
        self._heartbeat = int(logon.get(Tag.HeartBtInt)) * SECOND
        answer = [(98, "0"), (108, logon.get(108))]
        self.send(LOGON, [*answer, (141, "Y")] if resets else answer, now)
        self._reject_skipped(skipped, now)
        self._first_in = self.next_in if own > 1 else 0
        if expected == 1 and self._first_in:
            self.doubt()
        # A side that has named the number which it expects sends no ResendRequest.  All that it has not read is still
        # kept: otherwise the gateway has begun this session anew from the log.
        if expected < own:
            self._send_again(max(1, expected), own, now)
        if number == self.next_in:
            self.next_in += 1
        else:
            self._early[number] = None
        if self._answered < self._known:
            self._ask(now, self._answered)
        elif self._early:
            self._ask(now, self.next_in)

    def disconnected(self, reason: str) -> None:
        """Note that the connection has ended."""
        if self.is_connected:
            self.is_connected = False
            self.reason = reason

    def log_out(self, text: str, now: int, *, is_orderly: bool = False) -> None:
        """Ask the other side to end the connection; it ends without an answer, too.

        If that ``is_orderly``, messages count until then: the numbers may begin again before they are sent again.
        """
        if self.is_connected and not self._left:
            self.reason = text
            self.send(LOGOUT, [(58, text)] if text else [], now)
            self._left = now
            self._is_counting &= is_orderly

    def finish(self) -> None:
        """Pass no further message of this connection to the application, which can then answer all that it has."""
        self._is_finishing = True

    def tick(self, now: int, *, is_reading: bool = True) -> None:
        """Send what is due; call this about once a second.

        The other side does not count as silent while this one ``is_reading`` nothing.
        """
        if not self.is_connected:
            return
        if not is_reading:
            self._heard = now
            self._tested = 0
            if self._asked:
                self._asked = now
        is_resend_overdue = self._asked and now - self._asked >= _RESEND
        if is_resend_overdue and not self._left:
            self._ask_again(now)
        if self._left:
            if now - self._left >= _LOGOUT:
                self.is_connected = False
            return
        # A side that sends no heartbeats has to answer, too.  Otherwise it would seem to be here long after its end.
        interval = self._heartbeat or _WITHOUT_HEARTBEATS
        # One fifth more than the interval is for the way.
        timeout = interval * 6 // 5
        if self._tested:
            # Counted from the question: a clock that was set forward must not end connections.
            if now - self._tested >= timeout:
                self.disconnected("no answer to a TestRequest")
        elif now - self._heard >= timeout:
            self._tested = now
            self.send(TEST_REQUEST, [(112, "TEST")], now)
        elif self._heartbeat and now - self._spoke >= self._heartbeat:
            self.send(HEARTBEAT, [], now)

    # --- sending -----------------------------------------------------------------------------

    def send(self, kind: str, fields: Fields, now: int, *, is_kept: bool = False) -> None:
        """Send a message; one that ``is_kept`` is sent again if the other side asks for it, also when it comes back."""
        self.send_packed(kind, [pack(fields)], now, is_kept=is_kept)

    def send_packed(self, kind: str, bodies: Sequence[str], now: int, *, is_kept: bool = False) -> None:
        """As :meth:`send`, for one or more messages with packed fields."""
        first, time = self.next_out, format_time(now)
        self.next_out += len(bodies)
        self._spoke = now
        if is_kept:
            for start in range(0, len(bodies), _MAX_IN_ROW):
                some = tuple(bodies[start : start + _MAX_IN_ROW])
                self._keep(_SentRow(first + start, kind, time, some, sum(map(len, some))))
        self._write(kind, first, time, bodies)

    def _keep(self, row: _SentRow) -> None:
        sent = self._sent
        sent.append(row)
        self.last_kept = row.first + len(row.bodies) - 1
        self._kept += len(row.bodies)
        self._kept_bytes += row.size_bytes
        while sent and (self._kept_bytes > _MAX_KEPT_BYTES or self._kept - len(sent[0].bodies) >= MAX_KEPT):
            oldest = sent.popleft()
            self.forgotten = oldest.first + len(oldest.bodies) - 1
            self._kept -= len(oldest.bodies)
            self._kept_bytes -= oldest.size_bytes

    def ask_whether_read(self, now: int) -> None:
        """Ask whether the other side has read everything before this message; ``read`` will tell."""
        self._question = str(self.next_out)
        self._questioned = now
        self.send(TEST_REQUEST, [(112, self._question)], now)

    def is_question_overdue(self, now: int) -> bool:
        """Whether the last :meth:`ask_whether_read` should be repeated, if it has no answer."""
        # The clock may have been set back.
        return self.is_connected and not self._left and abs(now - self._questioned) >= _QUESTION

    def _write(self, kind: str, first: int, sending_time: str, bodies: Sequence[str]) -> None:
        if self.is_connected:
            for number, body in enumerate(bodies, first):
                fields = to_42(kind, body) if self._begin == FIX_42 else body
                self.output += frame(kind, f"{self._ids}34={number}\x0152={sending_time}\x01{fields}", self._begin)
            if len(self.output) > _MAX_OUTPUT:
                self.disconnected("the client asks for too much at a time")

    def _send_again(self, first: int, last: int, now: int) -> None:
        """Send the kept messages from ``first`` to ``last`` again, and a gap fill for each row of others."""
        if first > last:
            return
        time = format_time(now)
        gap = first
        for row in (each for each in self._sent if first < each.first + len(each.bodies) and each.first <= last):
            number, again = max(first, row.first), pack([(43, "Y"), (122, row.sending_time)])
            bodies = row.bodies[number - row.first : last + 1 - row.first]
            self._fill_gap(gap, number, time)
            self._write(row.kind, number, time, [again + body for body in bodies])
            gap = number + len(bodies)
        self._fill_gap(gap, last + 1, time)

    def _fill_gap(self, first: int, end: int, time: str) -> None:
        if first < end:
            self._write(SEQUENCE_RESET, first, time, [pack([(43, "Y"), (122, time), (123, "Y"), (36, end)])])

    def reject(self, message: Message, problem: Problem, now: int) -> None:
        """Say what is wrong with a message."""
        fields = [*_route_back(message), (45, message.get(Tag.MsgSeqNum)), (58, problem.reason.text)]
        # The client would reject a Reject that has a field without a value.
        if message.type:
            fields.append((372, message.type[:_MAX_REPEATED]))
        if problem.tag is not None:
            fields.append((371, str(problem.tag)))
        # It may be the only answer to an order.
        self.send(REJECT, [*fields, (373, problem.reason.code)], now, is_kept=True)

    # --- receiving ---------------------------------------------------------------------------

    def receive(self, message: Message, now: int) -> list[Message]:
        """Take the next message; returns those for the application, in order, of which some may have waited."""
        self._heard = now
        self._tested = 0
        expected = self._answered, self.next_in
        found = self._take(message, now)
        while self.next_in in self._early and self.is_connected:
            early = self._early.pop(self.next_in)
            if early is None:
                self.next_in += 1
            else:
                found += self._take(early, now)
        if self._asked:
            self._note_resending(message, now, has_advanced=expected != (self._answered, self.next_in))
        return found

    def ask_for_next_part(self, now: int) -> bool:
        """Continue with a long gap if its present part has come; returns whether there is a request to send."""
        is_due = 0 < self._parts.last < self.unanswered and self.is_connected and not self._left
        if is_due:
            self._ask(now, self.unanswered)
        return is_due

    def overtaking(self, may_overtake: Callable[[Message], bool], now: int) -> list[Message]:
        """Copies of new messages behind a long gap, which the application executes at once.  Each comes only once."""
        if not (self._parts.last and self.is_connected and self._is_counting):
            return []
        found: list[Message] = []
        for message in filter(None, self._early.values()):
            is_new = not message.has_overtaken and message.get(Tag.PossDupFlag) != "Y"
            if is_new and may_overtake(message) and self._problem(message, now) is None:
                first_sent = self._clock.observe(message, now)
                copy = msgspec.structs.replace(message, numbering=_OUT_OF_TURN, first_sent=first_sent)
                found += self._pass_on(copy, now)
                message.has_overtaken = True
        return found

    def note_garbled(self, fault: str) -> None:
        """Note why bytes were skipped, which may have been the answer to a ResendRequest."""
        if self._asked:
            self._garbling = fault

    def _note_progress(self) -> None:
        self._vain_requests = 0
        self._garbling = ""

    def _note_resending(self, message: Message, now: int, *, has_advanced: bool) -> None:
        """Decide after a message whether the open ResendRequest has to be repeated, and when."""
        is_answer = message.get(Tag.PossDupFlag) == "Y" or message.type == SEQUENCE_RESET
        awaits_processed = self._answered < self._known and not is_answer
        if is_answer and has_advanced and message.type not in _SESSION_TYPES:
            self._parts.note_resent(message.number)
        if has_advanced or not self._early:
            self._note_progress()
        if not (self._early or awaits_processed):
            self._asked = 0
        elif is_answer and has_advanced:
            # A second request in the middle of a long answer would double the backlog.
            self._asked = now

    def _take(self, message: Message, now: int) -> list[Message]:
        text, kind = message.values.get(Tag.MsgSeqNum, ""), message.type
        if message.begin != self._begin:
            self.log_out("Incorrect BeginString", now)
            return []
        if not (text.isascii() and text.isdigit() and len(text) < 19):
            self.log_out("MsgSeqNum(34) is missing or not a number", now)
            return []
        if self._is_finishing and kind not in _SESSION_TYPES:
            self._is_counting = False
        if not self._is_counting and kind not in _ALWAYS_ANSWERED:
            return []
        number = int(text)
        is_reset = kind in _SESSION_TYPES and _is_reset(message)
        is_free = is_reset or kind in _ALWAYS_ANSWERED
        if number > self.next_in and not is_free:
            self._wait_for_earlier(number, message, now)
            return []
        if number < self.next_in and not is_free and message.get(Tag.PossDupFlag) != "Y":
            self._end_too_low(number, now)
            return []
        problem = self._problem(message, now)
        is_next = number == self.next_in and not is_reset
        if problem is not None:
            self.next_in += is_next
            self.reject(message, problem, now)
            if problem.reason in (COMP_ID, SENDING_TIME):
                self.log_out("", now)
                self.reason = problem.reason.text
            return []
        if message.is_correct:
            message.first_sent = self._clock.observe(message, now)
        if not (is_next or is_free):
            return self._take_again(message, number, now)
        self.next_in += is_next
        if kind in _SESSION_TYPES:
            self._answer(message, number, now)
            return []
        message.numbering = self.numbering
        may_be_earlier = message.values.get(Tag.PossDupFlag) == "Y" and message.is_correct
        message.is_known = may_be_earlier and parse_time(message.get(Tag.OrigSendingTime)) < self.since
        return self._pass_on(message, now)

    def _take_again(self, message: Message, number: int, now: int) -> list[Message]:
        """Take a message that was processed before; the application gets it if the answer may be lost."""
        if not self._answered <= number < self._known:
            return []
        if self._is_in_doubt and self._answered == 1 < number:
            return []  # it answers an earlier request, and comes once more
        if message.type == SEQUENCE_RESET:
            self._answered = max(number + 1, int(message.get(Tag.NewSeqNo)))
            # The gap may go on where nothing was processed yet.
            self._skip_to(max(self.next_in, self._answered), now)
            return []
        self._answered = number + 1
        if message.type in _SESSION_TYPES:
            return []
        message.is_known = True
        return self._pass_on(message, now)

    def _answer(self, message: Message, number: int, now: int) -> None:
        """Act on a correct message of the session layer."""
        kind = message.type
        if kind == HEARTBEAT:
            self._note_read(message)
        elif kind == TEST_REQUEST:
            self.send(HEARTBEAT, [(112, message.get(112))], now)
        elif kind == RESEND_REQUEST:
            self._answer_resend_request(message, number, now)
        elif kind == SEQUENCE_RESET:
            self._reset_sequence(message, number, now)
        elif kind == REJECT:
            self._note_rejection(message)
        elif kind == LOGOUT:
            # If both sides have sent one at the same time, the other one may not have read the last messages.
            if not self._left:
                self.send(LOGOUT, [], now)
                self.reason = "logged out"
            if text := message.get(58):
                self.reason = f"{self.reason or 'logged out'}; the client says: {text[:_MAX_LOGGED]}"
            self.is_connected = False
        elif kind == LOGON:
            self._answer_second_logon(message, now)

    def _answer_second_logon(self, logon: Message, now: int) -> None:
        if not _is_reset(logon):
            self.log_out("already logged on; a second Logon must have ResetSeqNumFlag(141)=Y", now)
        elif fault := _number_fault(logon):
            self.log_out(fault, now)
        else:
            self._answer_logon(logon, now)

    def _pass_on(self, message: Message, now: int) -> list[Message]:
        """The message for the application, if that can have such a message."""
        if message.is_correct:  # only a type that the dictionary has is checked
            if self._begin == FIX_42:
                from_42(message)
            return [message]
        # The other side may not know this type either: the two would answer each other for ever.
        if message.type != BUSINESS_REJECT:
            self.send(BUSINESS_REJECT, business_reject(message, 3, "Unsupported Message Type"), now, is_kept=True)
        else:
            self._note_rejection(message)
        return []

    def _note_rejection(self, message: Message) -> None:
        """Note why the other side has rejected a message, which it may report nowhere else."""
        self._rejections += 1
        if self._rejections <= _MAX_LOGGED_REJECTIONS:
            why = " ".join(f"{tag}={value}" for tag in _OF_REJECTIONS if (value := message.get(tag)))
            self.complaints.append(why[:_MAX_LOGGED])

    def _note_read(self, heartbeat: Message) -> None:
        """The TestReqID of a Heartbeat may answer :meth:`ask_whether_read`."""
        text = heartbeat.get(Tag.TestReqID)
        if text and text == self._question:
            self._clock.observe_answer(heartbeat, self._questioned)
        if text.isascii() and text.isdigit() and len(text) < 19 and int(text) < self.next_out:
            self.read = max(self.read, int(text))

    def _answer_resend_request(self, message: Message, number: int, now: int) -> None:
        last = int(message.get(Tag.EndSeqNo))
        newest = self.next_out - 1
        first = max(1, int(message.get(Tag.BeginSeqNo)))
        self._send_again(first, min(last, newest) if last else newest, now)
        self.lacks_some = self.lacks_some or max(first, self.read) <= self.forgotten
        if first == 1 and self._first_in:
            # A side that lacks even the first Logon has begun again, and its numbers are not too low only by chance.
            self.doubt()
            self._ask(now, 1)
        if number > self.next_in:
            self._wait_for_earlier(number, None, now)

    def _reset_sequence(self, message: Message, number: int, now: int) -> None:
        new = int(message.get(Tag.NewSeqNo))
        # The number of a gap fill has been counted already.
        least = self.next_in if _is_reset(message) else number + 1
        if new < least:
            self.reject(message, Problem(WRONG_VALUE), now)
            return
        self._skip_to(new, now)

    def _skip_to(self, number: int, now: int) -> None:
        """Expect this number next."""
        self.next_in = number
        self._reject_skipped(self._take_early(number), now)

    def _take_early(self, end: int) -> list[Message]:
        """Remove the messages below the number ``end`` that wait; returns those for the application."""
        taken = [self._early.pop(number) for number in sorted(self._early) if number < end]
        return [message for message in taken if message is not None and message.type not in _SESSION_TYPES]

    def _reject_skipped(self, messages: Sequence[Message], now: int) -> None:
        for message in messages:
            if message.type in self.dictionary and not message.has_overtaken:
                text = "a reset of the numbers has skipped this message, and it was not executed"
                self.send(BUSINESS_REJECT, business_reject(message, 0, text), now, is_kept=True)

    # --- numbers and checks ------------------------------------------------------------------

    def _wait_for_earlier(self, number: int, message: Message | None, now: int) -> None:
        """Keep a message until all earlier ones have come, and request those unless that has been done."""
        if len(self._early) < _MAX_EARLY:
            self._early[number] = message
        if not self._asked:
            self._ask(now, self.next_in)

    def _ask(self, now: int, first: int) -> None:
        self._asked = now
        last = self._parts.begin(first, min(self._early, default=first))
        self.send(RESEND_REQUEST, [(7, first), (16, last)], now)

    def _ask_again(self, now: int) -> None:
        """Repeat a ResendRequest, or log out if later messages have waited for too many."""
        if self.has_gap:
            self._vain_requests += 1
        max_requests = _MAX_GARBLED_REQUESTS if self._garbling else _MAX_REQUESTS
        if self._vain_requests < max_requests:
            self._ask(now, self.unanswered)
            return
        cause = f"what came was garbled: {self._garbling}" if self._garbling else "send it again, or a gap fill"
        self.log_out(f"message {self.next_in} is missing after {self._vain_requests} ResendRequests; {cause}", now)

    def _end_too_low(self, number: int, now: int) -> None:
        self.log_out(too_low(self.next_in, number), now)
        self.is_connected = False

    def _problem(self, message: Message, now: int) -> Problem | None:
        if message.fault:
            return Problem(SessionRejectReason(OTHER, message.fault))
        if message.type not in _TYPES[self._begin]:
            return Problem(INVALID_TYPE)
        if message.type not in self.dictionary:
            return None
        if problem := self.dictionary.check(message):
            return problem
        values = message.values
        if values[Tag.SenderCompID] != self.peer_id or values[Tag.TargetCompID] != self.own_id:
            return Problem(COMP_ID)
        time = parse_time(values[Tag.SendingTime])
        is_too_early = values.get(Tag.PossDupFlag) == "Y" and parse_time(values[Tag.OrigSendingTime]) > time
        if is_too_early or abs(now - time) > _ACCURACY:
            return Problem(SENDING_TIME)
        return None


def logon_fault(logon: Message, dictionary: Dictionary, now: int) -> str:
    """What is wrong with a Logon whatever its session is, or ``""``."""
    if logon.begin not in _TYPES:
        return f"BeginString(8) {logon.begin} is not supported; use {' or '.join(_TYPES)}"
    if logon.fault:
        return f"invalid Logon: {logon.fault}"
    problem = dictionary.check(logon)
    if problem is not None:
        return f"invalid Logon: {problem.reason.text}, tag {problem.tag}"
    if abs(now - parse_time(sent := logon.get(Tag.SendingTime))) > _ACCURACY:
        return f"SendingTime(52) {sent} is more than {_ACCURACY // SECOND} s from {format_time(now)}, UTC"
    if logon.get(Tag.EncryptMethod) != "0":
        return f"EncryptMethod(98) {logon.get(Tag.EncryptMethod)} is not 0"
    if int(logon.get(Tag.HeartBtInt)) < 0:
        return f"HeartBtInt(108) {logon.get(Tag.HeartBtInt)} is below 0"
    return _number_fault(logon)


def _number_fault(logon: Message) -> str:
    if logon.number < 1:
        return f"MsgSeqNum(34) {logon.get(Tag.MsgSeqNum)} is below 1"
    # Such a client has kept its messages, and would be asked for all of them.
    if logon.number > 1 and _is_reset(logon):
        return f"MsgSeqNum(34) {logon.number} is not 1, as ResetSeqNumFlag(141)=Y requires; reset the message store"
    return ""


def just_after(logon: Message) -> int:
    """When a numbering begins with a Logon.  A message with the same timestamp may have been sent before it."""
    return parse_time(logon.get(Tag.SendingTime)) + 1


def too_low(expected: int, number: int) -> str:
    """FIX's words for a number that has been used before."""
    return f"MsgSeqNum too low, expecting {expected} but received {number}"


def business_reject(message: Message, reason: int, text: str) -> list[tuple[int, str | int]]:
    """The fields that say why the application cannot process a message, with a BusinessRejectReason (380)."""
    name = message.get(REQUEST_IDS[message.type]) if message.type in REQUEST_IDS else ""
    named = [(379, name)] if 0 < len(name) <= _MAX_REPEATED else []
    return [*_route_back(message), (45, message.get(34)), (58, text), (372, message.type), *named, (380, reason)]


def _is_reset(message: Message) -> bool:
    """Whether a message sets the next number whatever its own number is."""
    return (message.type == SEQUENCE_RESET and message.get(Tag.GapFillFlag) != "Y") or (
        message.type == LOGON and message.get(Tag.ResetSeqNumFlag) == "Y"
    )


def _route_back(message: Message) -> list[tuple[int, str]]:
    routes = ((answer, message.get(request)) for request, answer in _ROUTES)
    # A cut name would be that of another firm.
    return [(answer, name) for answer, name in routes if 0 < len(name) <= _MAX_REPEATED]
