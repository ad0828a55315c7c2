"""Bugs in entries that carry the commands of several sessions, and in the choice of commands that share one."""

from planting import F, Planted, around, edited, like, nothing, replaced, steady
from plants import execute_again_at_once

from matchengine.replication.contracts.backend import Failure, Outcome
from matchengine.replication.ingress.group_commit import GroupCommit
from matchengine.replication.ingress.grouped_commands import GroupedCommands, GroupLimits
from matchengine.replication.ingress.turns import Verdict
from matchengine.replication.sessions import SessionLimits, SessionStatus, decode_answer, encode_answer
from matchengine.replication.sessions.grouped import GroupedExecution
from matchengine.replication.sessions.machine import SessionMachine
from matchengine.testing.simulator.timeline import MS

#: Clients send much at once, and commands have to wait for an entry.
grouping = like(steady, group_limits=GroupLimits(), burst=40)
slow = like(grouping, disk_latency=(20 * MS, 250 * MS))
compressing = like(grouping, group_limits=GroupLimits(large_bytes=200))


def always_tell_late(original, commands, command, done, verdict):
    """An earlier leader may have executed the command, which only the session table knows."""
    if verdict is not Verdict.TOO_LATE:
        original(commands, command, done, verdict)
        return

    def tell_late(outcome):
        was_executed = not isinstance(outcome, Failure) and decode_answer(outcome.result).status is SessionStatus.OK
        done(Outcome(0, encode_answer(SessionStatus.LATE)) if was_executed else outcome)

    original(commands, command, tell_late, verdict)


GROUPED = (
    # --- the entry ---
    Planted("the commands of an entry are executed backwards", "", "living sessions",
            edited(GroupedExecution.step, {
                "commands[place]": "commands[-1 - place]",
                "self._begin(command, place)": "self._begin(command, len(commands) - 1 - place)",
                "encode_answers(self._index, answers)": "encode_answers(self._index, answers[::-1])"}),
            (F.SUCCESSION,), habits=grouping),
    Planted("a retry in the entry of its first attempt is executed again", "", "exactly once",
            around(SessionMachine, "_command", execute_again_at_once), (F.SUCCESSION, F.PAUSE), habits=slow, seed=3),
    Planted("gathered commands acknowledge nothing", "", "held answers",
            edited(SessionMachine._grouped, {
                "partial(self._command, entry)":
                "lambda each, place: self._command(entry, msgspec.structs.replace(each, acknowledged=0), place)"}),
            (F.SUCCESSION,), habits=grouping),
    # --- the leader ---
    Planted("answers are told in the order of their size", "", "acknowledged commands kept",
            edited(GroupedCommands._settle, {
                "split_answers(outcome.result, len(sent))":
                "sorted(split_answers(outcome.result, len(sent)), key=len)"}),
            (F.SUCCESSION,), habits=grouping),
    Planted("a refused command shifts the answers of its entry", "", "acknowledged commands kept",
            edited(GroupedCommands._settle, {
                "split_answers(outcome.result, len(sent))":
                "sorted(split_answers(outcome.result, len(sent)), key=lambda answer: answer[1] != 1)"}),
            (F.SUCCESSION, F.PAUSE),
            habits=like(grouping, session_limits=SessionLimits(answers_per_session=4)), seed=3),
    Planted("commands that wait are forgotten when an entry ends", "", "order of commands",
            edited(GroupedCommands._settle, {
                "self._unanswered -= len(sent)":
                "self._unanswered -= len(sent)\n    self._waiting, self._callbacks = [], []"}),
            (F.SUCCESSION, F.TRANSFER), habits=grouping, seed=1),
    Planted("a large command overtakes a small one of its session", "", "order of commands",
            edited(GroupedCommands._pack, {"if any(": "if not any("}), (F.SUCCESSION,),
            habits=like(grouping, group_limits=GroupLimits(large_bytes=200))),
    Planted("commands wait for the entry in flight, however long it takes", "", "short waits",
            replaced(GroupCommit, "_limit_wait", nothing), (), habits=slow),
    Planted("the timer of the group commit is set only once", "", "short waits",
            edited(GroupCommit.begin, {"self._timer = None": "pass"}), (), habits=slow),
    # --- overload ---
    Planted("a retry is refused although its first attempt was executed", "", "refused commands",
            around(GroupedCommands, "_decide", always_tell_late), (F.SUCCESSION,),
            habits=like(grouping, is_overloaded=True)),
    # --- compressed commands ---
    Planted("compressed commands acknowledge nothing", "", "held answers",
            edited(SessionMachine._compressed, {
                "self._command(entry, command)":
                "self._command(entry, msgspec.structs.replace(command, acknowledged=0))"}),
            (F.SUCCESSION,), habits=compressing),
)  # fmt: skip
