"""A typed machine: one method for one command, and the same answer to the same bytes on every node."""

import math
import subprocess
import sys

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from matchengine import Entry, Hashable, Leveled, Machine, MachineError, Queryable, RejectedError, StateMachine, query
from matchengine.replication.contracts.state_machine import answers_of, require_machine
from matchengine.replication.machines.machine import codec_of, is_bounded

HOSTILE = [b"", b"x", b"1.5", b"\xff\xfe", b'"1"', b"null", b"[" * 60_000, b'{"a":' * 10_000, b"9" * 60_000, b"1 2"]


class Counter(Machine[int, int]):
    total: int = 0

    def execute(self, number: int) -> int:
        self.total += number
        return self.total


class Move(msgspec.Struct):
    source: str
    target: str
    amount: int


class Bank(Machine[Move, dict[str, int]]):
    """Has what one method for one command is to be able to do: rejects, time, levels and queries."""

    newest_level = 1

    balances: dict[str, int] = {}
    last: int = 0

    def execute(self, move: Move) -> dict[str, int]:
        if move.amount > self.balances.get(move.source, 100):
            raise RejectedError(f"{move.source} has too little")
        self.last = self.entry.appended_at
        for name, change in ((move.source, -move.amount), (move.target, move.amount)):
            self.balances[name] = self.balances.get(name, 100) + change
        return self.balances

    @query
    def balance(self, name: str, default: int = 100) -> int:
        return self.balances.get(name, default)

    def secret(self) -> int:
        return 1


def entries(*commands):
    return [Entry(index, 1, data=data, appended_at=index * 10) for index, data in enumerate(commands, 1)]


def ask(machine, method, *args, **kwargs):
    request, result_in = codec_of(type(machine)).ask(method, *args, **kwargs)
    return result_in(machine.query(request))


def test_the_base_class_speaks_every_contract():
    bank = Bank()
    assert all(isinstance(bank, contract) for contract in (StateMachine, Queryable, Hashable, Leveled))
    assert not isinstance(Counter(), Leveled)


def test_commands_become_results_and_rejects():
    codec, bank = codec_of(Bank), Bank()
    answers = bank.apply(entries(*(codec.encode(Move("a", "b", amount)) for amount in (30, 80, 70))))
    assert codec.result_in(answers[0]) == {"a": 70, "b": 130}
    with pytest.raises(RejectedError, match="a has too little"):
        codec.result_in(answers[1])
    assert codec.result_in(answers[2]) == {"a": 0, "b": 200}
    assert bank.last == 30
    with pytest.raises(LookupError):
        _ = bank.entry


def test_whatever_a_counter_is_told_the_next_number_counts():
    counter = Counter()
    answers = counter.apply(entries(b"5", *HOSTILE, b"2"))
    assert answers == [b"+5", *[b"-malformed command"] * len(HOSTILE), b"+7"]


def test_what_cannot_be_in_a_set_is_no_command():
    class Tags(Machine[set[object], int]):
        def execute(self, tags: set[object]) -> int:
            return len(tags)

    assert Tags().apply(entries(b"[[1]]", b"[1, 2]")) == [b"-malformed command", b"+2"]
    with pytest.raises(TypeError, match="hashable"):
        codec_of(Tags).encode([[1]])


@given(st.one_of(st.binary(), st.text(alphabet='[]{}",:\\u0123456789.-eE ntrufals', max_size=200).map(str.encode)))
@pytest.mark.ci
def test_no_bytes_stop_a_machine(data):
    for machine in (Counter(), Bank()):
        (answer,) = machine.apply(entries(data))
        assert answer[:1] in (b"+", b"-")
        assert b"".join(machine.snapshot())


def test_the_verdict_on_deep_input_does_not_depend_on_the_stack():
    """msgspec gives up where the stack ends, which is at another depth on each node."""

    class Any(Machine[object, int]):
        def execute(self, command: object) -> int:
            return 1

    def verdicts():
        machine = Any()
        return machine.apply(entries(*(b"[" * depth + b"]" * depth for depth in range(1, 900, 7))))

    def deeper(left):
        return deeper(left - 1) if left else verdicts()

    assert verdicts() == deeper(600)


@pytest.mark.parametrize(
    ("data", "verdict"),
    [
        (b"[" * 64 + b"]" * 64, True),
        (b"[" * 65 + b"]" * 65, False),
        (b"[]" * 30_000, True),
        (b'"' + b"[" * 100 + b'"', True),
        (b'"' + rb"\"" * 100 + b"[" * 100 + b'"', True),
        (b"[" + b"1," * 50 + b"9" * 64 + b"]", False),
        (b"{" * 60_000, False),
        (b'"' * 60_000, True),
        (rb"\"" * 30_000, True),
    ],
)
def test_what_counts_as_bounded(data, verdict):
    assert is_bounded(data) is verdict


def test_a_snapshot_has_all_fields_in_their_order():
    bank, other = Bank(balances={"z": 1, "a": 2}, last=7), Bank()
    other.restore(bank.snapshot())
    assert (list(other.balances), other.last) == (["z", "a"], 7)
    assert other.state_hash() == bank.state_hash() != Bank().state_hash()
    other.restore([b'{"balances":{}}'])
    assert other.last == 0
    with pytest.raises(ValueError, match="snapshot of Bank"):
        other.restore([b"x"])


class Lowest(Machine[float, float]):
    low: float = math.inf
    count: int = 0

    def execute(self, number: float) -> float:
        self.low = min(self.low, number)
        self.count += 1
        return self.low


def test_a_state_that_could_not_be_restored_gets_no_snapshot():
    """The log that made it would be dropped, and no node could start any more."""
    lowest = Lowest()
    lowest.apply(entries(b"2.5"))
    assert b"".join(lowest.snapshot()) == b'{"low":2.5,"count":1}'
    lowest.count /= 2
    with pytest.raises(MachineError, match=r"\$\.count"):
        lowest.snapshot()


@pytest.mark.ci
def test_answers_do_not_depend_on_the_order_of_a_set():
    program = (
        "import sys; sys.path[:0] = sys.argv[1:]\n"
        "from matchengine import Entry, Machine\n"
        "class Words(Machine[str, set[str]]):\n"
        "    words: set[str] = set()\n"
        "    def execute(self, word: str) -> set[str]:\n"
        "        self.words.add(word)\n"
        "        return self.words\n"
        "machine = Words()\n"
        "print(machine.apply([Entry(n, 1, data=b'\"%d\"' % n) for n in range(20)])[-1], machine.state_hash())"
    )
    runs = {
        subprocess.run(
            [sys.executable, "-c", program, *sys.path], env={"PYTHONHASHSEED": seed}, capture_output=True, check=True
        ).stdout
        for seed in ("1", "2", "3")
    }
    assert len(runs) == 1


class Histogram(Machine[int, dict[int, int]]):
    counts: dict[int, int] = {}

    def execute(self, number: int) -> dict[int, int]:
        self.counts[number] = self.counts.get(number, 0) + 1
        return self.counts


def test_keys_need_not_be_strings():
    machine = Histogram()
    answers = machine.apply(entries(b"5", b"3", b"5"))
    assert codec_of(Histogram).result_in(answers[-1]) == {3: 1, 5: 2}
    assert ask(machine, Histogram.copy).counts == {3: 1, 5: 2}
    other = Histogram()
    other.restore(machine.snapshot())
    assert other.state_hash() == machine.state_hash()


class Positive(msgspec.Struct):
    number: int

    def __post_init__(self):
        if self.number < 0:
            raise RejectedError("it is negative")


class Sum(Machine[Positive, int]):
    total: int = 0

    def execute(self, command: Positive) -> int:
        self.total += command.number
        return self.total


def test_a_command_may_reject_itself():
    assert Sum().apply(entries(b'{"number":-1}', b'{"number":2}')) == [b"-it is negative", b"+2"]


def test_queries_call_what_is_marked_and_nothing_else():
    bank = Bank(balances={"a": 5})
    assert ask(bank, Bank.balance, "a") == 5
    assert ask(bank, Bank.balance, "b", default=3) == 3
    assert ask(bank, Bank.copy).balances == {"a": 5}
    with pytest.raises(TypeError, match="'secret' is not a method of Bank that is marked with @query"):
        ask(bank, Bank.secret)
    for request in (b'["secret",[]]', b'["execute",[1]]', b'["balance",[1]]', b'["balance",[]]', b"x", b"[" * 60_000):
        with pytest.raises(ValueError, match=r"Bank has no such query|Bank\.\w+ cannot take these arguments"):
            bank.query(request)


class Careless(Machine[int, int]):
    def execute(self, command):
        pass

    @query
    def total(self) -> int:
        return "many"

    @query
    def page(self, first: int, /, *, size: int = 3) -> list[int]:
        return list(range(first, first + size))


def test_a_query_may_have_parameters_that_are_passed_by_name_only():
    assert ask(Careless(), Careless.page, 5) == [5, 6, 7]
    assert ask(Careless(), Careless.page, 5, size=1) == [5]


def test_a_result_of_another_type_is_an_error_of_the_library():
    (answer,) = Careless().apply(entries(b"1"))
    with pytest.raises(MachineError, match=r"Careless.execute has run, but its result .* `int`, got `null`"):
        codec_of(Careless).result_in(answer)
    with pytest.raises(MachineError, match=r"Careless.total has run, but its result .* `int`, got `str`"):
        ask(Careless(), Careless.total)


def test_methods_that_could_never_be_called_are_refused_before_any_command():
    class Waiting(Machine[int, int]):
        async def execute(self, command):
            return command

    class Late(Counter):
        @query
        async def get(self) -> int:
            return self.total

    class Open(Counter):
        @query
        def get(self, *keys: str) -> int:
            return len(keys)

    with pytest.raises(TypeError, match=r"Waiting\.execute is a coroutine function"):
        codec_of(Waiting)
    with pytest.raises(TypeError, match=r"Late\.get is a coroutine function"):
        codec_of(Late)
    with pytest.raises(TypeError, match=r"Open\.get takes any number of arguments"):
        codec_of(Open)


def test_a_client_does_not_send_what_is_no_command():
    with pytest.raises(TypeError, match="command: 'x' is not a command of Counter"):
        codec_of(Counter).encode("x")


def test_a_class_that_lacks_something_is_refused_by_name():
    class Untyped(Machine):
        def execute(self, command):
            return command

    class Idle(Machine[int, int]):
        pass

    with pytest.raises(TypeError, match=r"class Untyped\(Machine\[Command, Result\]\)"):
        codec_of(Untyped)
    with pytest.raises(TypeError, match="Idle has no method execute"):
        codec_of(Idle)


# --- machines on the protocol itself -------------------------------------------------------


class Plain:
    def __init__(self, answer=None):
        self.answer = answer

    def apply(self, entries):
        return self.answer(entries)

    def snapshot(self):
        return iter(())

    def restore(self, chunks):
        pass


class Coroutine(Plain):
    async def apply(self, entries):
        return [b""]


async def later(_entries):
    return [b""]


@pytest.mark.parametrize(
    ("machine", "words"),
    [
        (object(), "object has no method apply, snapshot, restore"),
        (Plain, "Plain is a class; pass an instance"),
        (Coroutine(), "Coroutine.apply is a coroutine function"),
    ],
)
def test_what_is_no_machine_is_refused(machine, words):
    with pytest.raises(TypeError, match=words):
        require_machine(machine)


def test_a_plain_machine_is_taken():
    require_machine(Plain())
    assert answers_of(Plain(lambda entries: (b"1", b"2")), entries(b"a", b"b")) == (b"1", b"2")


@pytest.mark.parametrize(
    ("answer", "words"),
    [
        (lambda entries: None, "returned None, and must return one bytes object for each entry"),
        (lambda entries: "text", "returned str"),
        (lambda entries: b"x", "returned bytes"),
        (lambda entries: [b"x"], "returned 1 answers for 2 entries"),
        (lambda entries: [b"x", "y"], "returned list with str"),
        (later, "returned a coroutine"),
        (lambda entries: {}["gone"], "raised KeyError: 'gone'"),
    ],
)
def test_a_wrong_answer_names_machine_entries_and_rule(answer, words):
    with pytest.raises(MachineError) as failure:
        answers_of(Plain(answer), entries(b"a", b"b"))
    assert f"Plain.apply {words}" in str(failure.value)
    assert "one of the entries 1 to 2" in str(failure.value)
