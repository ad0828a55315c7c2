"""A state machine with one typed method for one command, over the batch protocol of :mod:`contracts.state_machine`.

Commands, results, queries and snapshots travel as JSON, so clients in other languages can write them by hand.

Rule of this file: all nodes give the same answer to the same bytes, whatever they are.  So input that msgspec decodes
or not depending on how much of the stack is left is rejected before (:func:`is_bounded`), and the text of a reject does
not depend on a version of msgspec.

Rule for commands: the leader logs :data:`REFUSAL` in the place of a command that its classes cannot read completely.
It does so at every level, because an entry that raises the level may be in its log already.  So from library level 6
on, whatever a node cannot read was written for other classes, and the node stops.  Below that level, a log may hold any
bytes, and the node can only warn.
"""

import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from copy import deepcopy
from functools import cache, cached_property, partial
from hashlib import sha256
from typing import Any, Final, Self, TypeVar, cast, get_args, get_origin, get_type_hints

import msgspec

from matchengine.errors import MachineError, RejectedError, UnstorableStateError, code_of
from matchengine.replication.contracts.levels import EXACT_MACHINES
from matchengine.replication.contracts.state_machine import require_plain_function
from matchengine.replication.machines.class_state import ClassState
from matchengine.replication.machines.comparable import Comparable
from matchengine.replication.machines.constructors import explaining_init
from matchengine.replication.machines.defaults import with_start_values
from matchengine.replication.machines.lookups import without_new_keys
from matchengine.replication.machines.migrations import Form, Reading, migrations_of, read, require_reachable
from matchengine.replication.machines.ordering import result_json, sorted_json, state_json
from matchengine.replication.machines.results import Unencodable, unencodable_in
from matchengine.replication.machines.returns import Returns, declared_result
from matchengine.replication.machines.shapes import (
    Description,
    UnknownField,
    class_named_by,
    classes_in,
    unstorable_field,
)
from matchengine.replication.machines.snapshots import encode_state, read_state, take_state, write_state
from matchengine.replication.machines.start_classes import with_start_classes
from matchengine.replication.machines.start_values import as_written, copy_start_values_in, omits_start_values
from matchengine.replication.raft.types import Entry
from matchengine.util.answers import Answer
from matchengine.util.decoded_types import prepared

_CHUNK_BYTES: Final = 1024 * 1024
#: The remedy for classes that do not fit what is stored.
MIGRATE: Final = (
    "Start the program that wrote the data, or make this one read it: give a new field a default, keep a stored name "
    "with msgspec.field(name=...) or tag=..., or convert the earlier class with a @migration to a field or tag of a "
    "new name. Nothing is lost"
)
#: The remedy for classes that would read what is stored as something else.
CONVERT: Final = (
    "Keep the stored types, start values and values of enum members. To change them, start the program that wrote the "
    "data, run `matchengine backup`, and found a new cluster from the file with matchengine.restore and the new "
    "classes. Nothing is lost"
)
_OTHER_TYPE: Final = (
    "Annotate a defaultdict, Counter or OrderedDict as dict[K, V], which keeps the value's class. A list can replace a "
    "deque, and a dataclass a pydantic model. Use another type, or write your own snapshot, restore and state_hash"
)
_OTHER_RESULT: Final = (
    "Return a msgspec.Struct, a dataclass or plain values, such as a pydantic model's model_dump(), and declare that"
)
_DONE: Final = b"+"
_REJECTED: Final = b"-"
#: Separates the text of a rejection from its code.  No UTF-8 text has this byte.
_BEFORE_CODE: Final = b"\xff"
_MALFORMED_TEXT: Final = "malformed command"
MALFORMED: Final = _REJECTED + _MALFORMED_TEXT.encode()
#: Takes the sequence number of a refused command, so that the session has no gap, and a repetition of a committed
#: command gets its first answer.  It is not JSON, so every version answers it as malformed.
REFUSAL: Final = b""
#: Whether the snapshot that is being restored is of a level at which no field may be dropped.
IS_CHECKED_SNAPSHOT: ContextVar[bool] = ContextVar("matchengine-checked-snapshot", default=False)
#: The forms in which the snapshot that is being restored may be read, if the classes that wrote it are known.
SNAPSHOT_FORMS: ContextVar[Sequence[Form]] = ContextVar("matchengine-snapshot-forms")
#: The entry that a machine is executing.
_ENTRY: ContextVar[Entry] = ContextVar("matchengine-entry")


def query[F: Callable[..., Any]](method: F) -> F:
    """Mark a :class:`Machine` method as a query that clients may call.  The method must not change the state."""
    method.__dict__["is_query"] = True
    return method


class Machine[C, R](msgspec.Struct, eq=False):
    """A replicated object whose annotated fields are its state, and whose :meth:`execute` applies one command.

    ``class Counter(Machine[int, int])`` takes integers as commands and returns integers.  Commands, results and fields
    may have any type that msgspec encodes as JSON: numbers, strings, lists, dicts, dataclasses, ``msgspec.Struct``.
    Floats in commands and results must be finite.  A ``Decimal`` in a command may be NaN or infinite: reject such
    values, because comparing them can raise.  Create the machine with the same arguments on every node.  Like any
    :class:`matchengine.StateMachine`, it must not depend on a clock, random numbers or the order of a set.

    Each machine gets its own copy of the start values.  An attribute without an annotation belongs to the class and is
    no state: once a command has changed it, snapshots fail.
    """

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        copy_start_values_in(cls)

    def __class_getitem__(cls, types: Any) -> Any:
        return explaining_init(super().__class_getitem__(types))  # type: ignore[misc]

    def execute(self, command: C, /) -> R:
        """Apply one command to the state and return its result, within milliseconds.

        To reject the command, raise :class:`matchengine.RejectedError` before changing anything.  Any other exception
        stops every node.  Malformed commands never reach this method: their client raises RejectedError.
        """
        raise NotImplementedError

    @property
    def entry(self) -> Entry:
        """The log entry being executed, with its time (``appended_at``), ``index``, ``client`` and feature ``level``.

        Several commands may share an index.  Raises LookupError outside :meth:`execute`.
        """
        return _ENTRY.get()

    @query
    def copy(self) -> Self:
        """Return a copy of the whole state.  For a large state, write narrower queries.

        With certificates, this query needs the role admin.  To offer it to viewers, override it with ``@query``.
        """
        return deepcopy(self)

    def query_version(self, method: Callable[..., Any], *arguments: Any) -> object:  # noqa: ARG002 - for subclasses
        """Return an immutable value that changes whenever the result of the query ``method`` does, or None.

        A node reruns a watched query only if this value is None, or differs from the value at the query's last run.
        Override it for queries that are costly.  ``arguments`` has a value for each of the query's parameters.
        """
        return None

    # --- StateMachine ----------------------------------------------------------------------

    def apply(self, entries: Sequence[Entry]) -> Sequence[bytes]:
        """Call :meth:`execute` for each entry and return the encoded results; see :class:`matchengine.StateMachine`."""
        codec = codec_of(type(self))
        codec.class_state.before_commands()
        answers = [codec.answer_command(self, entry) for entry in entries]
        codec.class_state.after_commands()
        return answers

    def snapshot(self) -> Iterator[bytes]:
        """Return all fields as chunks of JSON; raises UnstorableStateError, naming the field, if one cannot be stored.

        If msgspec cannot encode your fields, override this method, :meth:`restore` and :meth:`state_hash`.
        """
        data = codec_of(type(self)).snapshot_of(self)
        return (data[start : start + _CHUNK_BYTES] for start in range(0, len(data), _CHUNK_BYTES))

    def restore(self, chunks: Iterable[bytes]) -> None:
        """Load all fields from a snapshot.  Fields that an older snapshot lacks get their defaults.

        Raises ValueError if the snapshot does not fit the classes.  Only below library level 6, and outside a node, are
        fields that a newer version added ignored.
        """
        codec, data = codec_of(type(self)), b"".join(chunks)
        try:
            reading = codec.read_state(data)
        except ValueError as error:
            raise ValueError(f"{error}. {MIGRATE}") from error
        if reading.unknown:
            codec.on_newer_snapshot(reading.unknown)
        take_state(self, reading.form.convert(reading.value), reading.caches)

    def state_hash(self) -> bytes:
        """Return the SHA-256 digest of the state; see :class:`matchengine.Hashable`."""
        return sha256(state_json(as_written(self))).digest()

    def query(self, request: bytes) -> bytes:
        """Call the query that ``request`` names, and return its encoded result; see :class:`matchengine.Queryable`."""
        return without_new_keys(self, codec_of(type(self)).answer_query, self, request)


# --- the wire ------------------------------------------------------------------------------

#: Commands are at most this deep, and their numbers at most this long; longer input is looked at before it is decoded.
_MAX_DEPTH: Final = 64
_LONG_NUMBER: Final = re.compile(rb"[0-9]{%d}" % _MAX_DEPTH)
_TEXT: Final = re.compile(rb'"(?:[^"\\]++|\\.?)*+"?', re.DOTALL)
_DIGITS_AND_OPENING: Final = b"0123456789[{"
_NOT_BRACKETS: Final = bytes(set(range(256)) - set(b"[]{}"))
_NAME_AND_ARGUMENTS: Final = msgspec.json.Decoder(tuple[str, msgspec.Raw])


def is_bounded(data: bytes) -> bool:
    """Whether JSON is neither nested too deeply nor has numbers that are too long.

    How deep msgspec can go depends on what else is on the stack, and so on the node.  Numbers are bounded because what
    a machine adds up must remain one that can be written.
    """
    if len(data) <= _MAX_DEPTH:
        return True
    structure = _TEXT.sub(b'"', data)
    if _LONG_NUMBER.search(structure):
        return False
    brackets, before = structure.translate(None, _NOT_BRACKETS), -1
    for _ in range(_MAX_DEPTH):  # each round takes the innermost pairs away
        if len(brackets) in (0, before):
            break
        before = len(brackets)
        brackets = brackets.replace(b"[]", b"").replace(b"{}", b"")
    return not brackets


def _require_bounded(data: bytes) -> None:
    if not is_bounded(data):
        raise ValueError("nested too deeply, or with a number that is too long")


class _Result[R]:
    """Decodes what the method ``name`` returns."""

    def __init__(self, name: str, kind: Any) -> None:
        self._name = name
        self._decoder: msgspec.json.Decoder[R] = msgspec.json.Decoder(prepared(kind))

    def decode(self, data: bytes) -> R:
        try:
            return self._decoder.decode(data)
        except msgspec.MsgspecError as error:
            raise MachineError(
                f"{self._name} has run, but its result does not have the declared type: {error}. "
                "Correct the machine, or use the same version of it in the client as in the nodes"
            ) from error


@cache
def _declared_result_of(command_type: type) -> _Result[Any]:
    return _Result(command_type.__name__, declared_result(command_type))


class _Query:
    """One method that clients may call.  A request has a value for each parameter, in the order of the signature."""

    def __init__(self, owner: type, name: str, method: Callable[..., Any]) -> None:
        require_plain_function(owner, name, method)
        hints = get_type_hints(method)
        self.signature = inspect.signature(method)
        _, *parameters = self.signature.parameters.values()
        if any(each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in parameters):
            raise TypeError(f"machine: {owner.__name__}.{name} takes any number of arguments; take a list or a dict")
        fields = [(each.name, hints.get(each.name, Any)) for each in parameters]
        arguments = msgspec.defstruct(name, fields, array_like=True, forbid_unknown_fields=True)
        self.method = method
        self._keywords = [each.name for each in parameters if each.kind is each.KEYWORD_ONLY]
        self.arguments = msgspec.json.Decoder(prepared(arguments))
        result = hints.get("return", Any)
        self.result_type = Any if result is Self else result
        self.result: _Result[Any] = _Result(f"{owner.__name__}.{name}", owner if result is Self else result)

    def values_of(self, args: tuple[object, ...], kwargs: dict[str, object]) -> Sequence[object]:
        """A value for each parameter; raises TypeError as a call would."""
        is_complete = len(args) == len(self.signature.parameters) - 1
        if is_complete and not (kwargs or self._keywords):
            return args  # binding takes longer than a small query
        bound = self.signature.bind(None, *args, **kwargs)
        bound.apply_defaults()
        _, *values = bound.arguments.values()
        return values

    def call(self, *values: object) -> object:
        """The method's result; ``values`` begin with the machine."""
        positional = len(values) - len(self._keywords)
        return self.method(*values[:positional], **dict(zip(self._keywords, values[positional:], strict=True)))


class MachineCodec[C, R]:
    """How commands, answers, state and queries of one machine class travel."""

    def __init__(self, machine: type[Machine[C, R]]) -> None:
        command, result = _types_of(machine)
        self.name = machine.__name__
        self._types = (command, result, machine)
        self.has_own_hash = machine.state_hash is not Machine.state_hash or hasattr(machine, "begin_state_hash")
        earlier_commands, earlier_states = migrations_of(machine)
        #: The present form first.  A machine that has its own ``restore`` has no form of its state.
        self.commands = [Form(command), *earlier_commands]
        self._read_bounded = partial(read, self.commands) if earlier_commands else self.commands[0].read
        self.states = [Form(machine), *earlier_states] if machine.restore is Machine.restore else []
        require_reachable(self.name, self.commands)
        require_reachable(self.name, self.states)
        self._machine = machine
        #: Whether the library both writes and reads the snapshots.
        self.has_checked_snapshots = bool(self.states) and machine.snapshot is Machine.snapshot
        # A machine's own ``restore`` may well set class attributes.
        self.class_state = ClassState([*classes_in(machine), *classes_in(command)] if self.states else ())
        #: Called with each unchecked entry that does not fit the classes, and what happens to it; a node logs that.
        self.on_misfit: Callable[[Entry, str], None] = lambda _entry, _fault: None
        #: Called with the fields of a restored snapshot that the classes lack; a node logs them.
        self.on_newer_snapshot: Callable[[Sequence[UnknownField]], None] = lambda _fields: None
        self._result: _Result[R] = _Result(f"{self.name}.execute", result)
        # A generic class with its arguments is no class, so ``issubclass`` would raise.
        self._declaring = [each for each in classes_in(command) if Returns in getattr(each, "__mro__", ())]
        for each in self._declaring:
            _declared_result_of(each)  # so that a faulty declaration shows before any command has run
        methods = inspect.getmembers(machine, lambda member: getattr(member, "is_query", False))
        self._queries = {name: _Query(machine, name, method) for name, method in methods}
        #: False if the machine uses the name ``query_version`` for a field or a query.
        self._has_versions = inspect.isfunction(machine.query_version) and "query_version" not in self._queries

    @property
    def omits_start_values(self) -> bool:
        """See :func:`start_values.omits_start_values`."""
        return omits_start_values(self._machine)

    @cached_property
    def state_descriptions(self) -> list[Description]:
        """The descriptions of :attr:`states`, with all start values; made late, because only a node needs those."""
        if not self.states:
            return []
        present, *earlier = (form.description for form in self.states)
        present = with_start_classes(present, self._machine)
        return [with_start_values(present, self._machine), *earlier]

    def read_command(self, data: bytes) -> Reading:
        """Raises ValueError for bytes that are not a command."""
        may_exceed_bounds = len(data) - len(data.translate(None, _DIGITS_AND_OPENING)) >= _MAX_DEPTH
        if may_exceed_bounds:
            _require_bounded(data)
        return self._read_bounded(data)

    def whole_command(self, data: bytes) -> C:
        """The command in ``data``; raises ValueError, with class and field, unless the classes read all of it."""
        try:
            reading = self.read_command(data)
            if not reading.unknown:
                command: C = reading.form.convert(reading.value)
                return command
        except Exception as error:  # __post_init__ and migrations may raise anything
            raise ValueError(f"{class_named_by(self.commands[0].description, data)}: {error}") from error
        raise ValueError(f"unknown field {reading.unknown[0]}")

    def refusal_of(self, data: bytes) -> RejectedError | None:
        """What the client is told if ``data`` must not enter the log; None if it may."""
        try:
            self.whole_command(data)
            msgspec.json.decode(data)  # unknown fields can be found only in what this decodes
        except (ValueError, msgspec.MsgspecError) as error:
            cause = error.__cause__
            if isinstance(cause, RejectedError):
                return RejectedError(str(cause), code=code_of(cause))
            return RejectedError(f"{_MALFORMED_TEXT}: {error}")
        return None

    def explained(self, answer: Answer, data: bytes) -> Answer:
        """The answer to the command ``data`` for its client: with the reason, if it was refused.

        The reason depends on the node's classes and on its msgspec, so it is not part of the replicated answer.
        """
        if answer != MALFORMED or (reason := self.refusal_of(data)) is None:
            return answer
        return _encode_rejection(reason)

    def answer_command(self, machine: Machine[C, R], entry: Entry) -> bytes:
        """Execute the command of a committed entry, and return its encoded result or rejection."""
        token = _ENTRY.set(entry)
        try:
            command = self.command_in(entry)
            encode = result_json if entry.library_level >= EXACT_MACHINES else sorted_json
            return _DONE + encode(machine.execute(command))
        except RejectedError as error:
            return _encode_rejection(error)
        finally:
            _ENTRY.reset(token)

    def command_in(self, entry: Entry) -> C:
        """The command of a committed entry; RejectedError if it has none, and MachineError if the node must stop."""
        if entry.data == REFUSAL:
            raise RejectedError(_MALFORMED_TEXT)
        if not entry.is_checked:
            return self._unchecked_command_in(entry)
        try:
            return self.whole_command(entry.data)
        except ValueError as error:
            raise MachineError(
                f"the classes of {self.name} cannot read the committed command in entry {entry.index}: {error}. "
                f"{MIGRATE}"
            ) from error

    def _unchecked_command_in(self, entry: Entry) -> C:
        try:
            _require_bounded(entry.data)  # always: in every version, no __post_init__ sees unbalanced brackets
            reading = self._read_bounded(entry.data)
        except ValueError as error:
            self.on_misfit(entry, f"is rejected as malformed: {error}")
            raise RejectedError(_MALFORMED_TEXT) from error
        if reading.unknown:
            self.on_misfit(entry, f"is executed without its unknown field {reading.unknown[0]}")
        return cast("C", reading.form.convert(reading.value))

    def read_state(self, data: bytes) -> Reading:
        """Raises ValueError for bytes that are not a snapshot of the machine, or of a version with more fields."""
        # A machine's own ``restore`` may call the inherited one.
        forms = SNAPSHOT_FORMS.get(self.states) or [Form(self._machine)]
        try:
            reading = read_state(forms, data, self._machine.__module__)
        except ValueError as error:
            raise ValueError(f"snapshot of {self.name}: {error}") from error
        if renamed := next((each for each in reading.unknown if each.may_be_renamed), None):
            raise ValueError(f"snapshot of {self.name}: {renamed} was removed or renamed")
        if reading.unknown and IS_CHECKED_SNAPSHOT.get():
            raise ValueError(f"snapshot of {self.name}: this program lacks the field {reading.unknown[0]}")
        return reading

    def require_storable(self) -> None:
        """Raise TypeError for a field or a command's result whose declared type can never work."""
        if self.has_checked_snapshots and (fault := unstorable_field(self.states[0].description)):
            raise TypeError(f"machine: {fault}. {_OTHER_TYPE}")
        _, result, machine = self._types
        found = unencodable_in(result)
        if found and found.is_in_every_result and _returns(machine, result):
            raise TypeError(f"machine: {self._result_fault('execute', found)}")

    def result_faults(self) -> list[str]:
        """A text for ``execute`` and for each query whose result type has a class that msgspec cannot encode."""
        _, result, _ = self._types
        results = {"execute": result} | {name: each.result_type for name, each in self._queries.items()}
        return [self._result_fault(name, found) for name, kind in results.items() if (found := unencodable_in(kind))]

    def _result_fault(self, method: str, found: Unencodable) -> str:
        effect = "stops every node" if method == "execute" else "fails the query"
        return (
            f"the result type of {self.name}.{method} has the class {found.name}, which msgspec cannot encode, and "
            f"such a result {effect}. {_OTHER_RESULT}"
        )

    def snapshot_of(self, machine: Machine[C, R]) -> bytes:
        """See :meth:`Machine.snapshot`.  A machine with a ``restore`` of its own gets its JSON without a check."""
        if fault := self.class_state.fault():
            raise UnstorableStateError(f"snapshot of {self.name}: {fault}")
        return write_state(machine, self.states[0]) if self.states else encode_state(machine)

    def answer_query(self, machine: Machine[C, R], request: bytes) -> bytes:
        """Call the method that a request of :meth:`ask` names; raises ValueError for any other request."""
        asked, arguments = self._read_query(request)
        return result_json(asked.call(machine, *arguments))

    def query_version(self, machine: Machine[C, R], request: bytes) -> object:
        """See :meth:`Machine.query_version`.  None for a request that only the machine's own ``query`` may know."""
        if not self._has_versions:
            return None
        try:
            asked, arguments = self._read_query(request)
        except ValueError:
            return None
        return without_new_keys(machine, machine.query_version, asked.method, *arguments)

    def is_for_admins(self, request: bytes) -> bool:
        """Whether a request asks for the whole state, which the machine's author has not offered."""
        try:
            name, _ = _NAME_AND_ARGUMENTS.decode(request)
        except RecursionError, ValueError:
            return False
        return name == "copy" and self._machine.copy is Machine.copy

    def _read_query(self, request: bytes) -> tuple[_Query, tuple[Any, ...]]:
        try:
            name, raw = _NAME_AND_ARGUMENTS.decode(request)
            asked = self._queries[name]
        except (KeyError, RecursionError, msgspec.MsgspecError) as error:
            raise ValueError(f"{self.name} has no such query: {error}") from error
        try:
            return asked, msgspec.structs.astuple(asked.arguments.decode(raw))
        except (RecursionError, msgspec.MsgspecError) as error:
            raise ValueError(f"{self.name}.{name} cannot take these arguments: {error}") from error

    # --- what replicas compare from library level 7 on -------------------------------------

    @cached_property
    def comparable(self) -> Comparable:
        """Made late, because only a node needs it."""
        return Comparable([*self._types, *map(declared_result, self._declaring)])

    def compared_answer(self, answer: bytes) -> bytes:
        """A rejection counts without its text, which a new version of the program may word differently."""
        return _REJECTED if answer.startswith(_REJECTED) else self.comparable.json(answer)

    def compared_hash(self, machine: object) -> bytes:
        """:meth:`Machine.state_hash`, but equal also where msgspec has written a default on one replica only."""
        return sha256(self.comparable.json(state_json(as_written(machine)))).digest()

    # --- the client's side -----------------------------------------------------------------

    def encode(self, command: C) -> bytes:
        """The bytes of a command; raises TypeError for what the machine would reject as malformed."""
        data = msgspec.json.encode(command)
        try:
            self.read_command(data)
        except ValueError as error:
            raise TypeError(f"command: {command!r:.80} is not a command of {self.name}: {error}") from None
        return data

    def result_in(self, answer: bytes, command: object = None) -> R:
        """The result of ``command``; RejectedError for a reject, and MachineError for a result of another type."""
        if not answer.startswith(_DONE):
            raise _decode_rejection(answer)
        command_type: type = type(command)
        result: _Result[R] = _declared_result_of(command_type) if isinstance(command, Returns) else self._result
        return result.decode(answer[1:])

    def ask(self, method: Callable[..., Any], *args: object, **kwargs: object) -> tuple[bytes, Callable[[bytes], Any]]:
        """The request that calls ``method`` on a node, and what decodes its answer; TypeError if it is not a query."""
        name = getattr(method, "__name__", "")
        asked = self._queries.get(name)
        if asked is not None and getattr(method, "__func__", None) is asked.method:
            raise TypeError(f"query: {name!r} is bound to one machine; pass {self.name}.{name}")
        if asked is None or asked.method is not method:
            raise TypeError(f"query: {name or method!r} is not a method of {self.name} that is marked with @query")
        return msgspec.json.encode((name, asked.values_of(args, kwargs))), asked.result.decode


def _encode_rejection(error: RejectedError) -> bytes:
    answer = _REJECTED + str(error).encode(errors="replace")
    code = code_of(error)
    return answer if code is None else answer + _BEFORE_CODE + code.encode(errors="replace")


def _decode_rejection(answer: bytes) -> RejectedError:
    text, separator, code = answer[1:].partition(_BEFORE_CODE)
    return RejectedError(text.decode(errors="replace"), code=code.decode(errors="replace") if separator else None)


def codec_of[C, R](machine: type[Machine[C, R]]) -> MachineCodec[C, R]:
    """The codec of a class, made once; raises TypeError where the class lacks something."""
    return cast("MachineCodec[C, R]", _codec_of(machine))


def codec_if_typed(machine: object) -> MachineCodec[Any, Any] | None:
    """The codec of a :class:`Machine`; None for any other state machine."""
    return codec_of(type(machine)) if isinstance(machine, Machine) else None


@cache
def _codec_of(machine: type[Machine[Any, Any]]) -> MachineCodec[Any, Any]:
    if machine.execute is Machine.execute:
        raise TypeError(f"machine: {machine.__name__} has no method execute")
    require_plain_function(machine, "execute", machine.execute)
    try:
        return MachineCodec(machine)
    except NameError as error:
        raise TypeError(f"machine: {machine.__name__}: {error}; define the type at the top of its module") from error
    except RecursionError:
        rule = "a type alias cannot contain itself; let a Struct or a dataclass contain itself instead"
        raise TypeError(f"machine: {machine.__name__}: {rule}") from None


def _returns(machine: Any, result: Any) -> bool:
    """Whether the answers have the declared type, as far as the class shows."""
    if machine.apply is not Machine.apply:
        return False
    try:
        return bool(get_type_hints(machine.execute, include_extras=True).get("return", result) == result)
    except NameError:  # an annotation that only type checkers resolve
        return True


def _types_of(machine: type) -> tuple[Any, Any]:
    """Command and result, as in ``Machine[Command, Result]``."""
    for each in machine.__mro__:
        for base in each.__dict__.get("__orig_bases__", ()):
            if get_origin(base) is Machine and not any(isinstance(part, TypeVar) for part in get_args(base)):
                command, result = get_args(base)
                return command, result
    name = machine.__name__
    raise TypeError(f"machine: {name} does not name its types; write `class {name}(Machine[Command, Result])`")
