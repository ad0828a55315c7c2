"""What the standing of a cluster says: leader, lag, and states that agree or not."""

import itertools

import grpc
import msgspec
import pytest

from matchengine.cli import cluster
from matchengine.cli.cluster_advice import troubles_of
from matchengine.cli.cluster_verdict import quorum_line
from matchengine.cli.main import main
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.member_status import ClusterStatus, MemberStatus, MemberSuffrage
from matchengine.replication.client.admin.probing import go_duration_ms, probe_cluster
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.server_role import MemberRole
from matchengine.replication.contracts.failures import FailureReason, failure_metadata
from matchengine.v1.cluster_pb2 import FeatureLevels, MemberLevels, SlowTransfer, StatusResponse, UpgradeResponse
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, add_ClusterServicer_to_server
from matchengine.v1.journal_pb2 import JournalStatus
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse


class Failed(grpc.aio.AioRpcError):
    def __init__(self, code):
        super().__init__(code, grpc.aio.Metadata(), grpc.aio.Metadata())


def members(*addresses, nonvoters=()):
    kinds = GetConfigurationResponse.Server
    return GetConfigurationResponse(
        servers=[
            kinds(id=f"id-{each}", address=each, suffrage=kinds.NONVOTER if each in nonvoters else kinds.VOTER)
            for each in addresses
        ]
    )


class ScriptedAdmin:
    """Answers from ``statuses``, one list per address, whose last element stays; a code is raised."""

    def __init__(self, statuses, stats=None):
        self.statuses = statuses
        self.foreign = stats or {}

    async def configuration(self, address):
        if address not in self.statuses:
            raise Failed(grpc.StatusCode.UNAVAILABLE)
        return members(*self.statuses)

    async def status(self, address, *, state_hash=False, timeout_s=1.0):
        script = self.statuses.get(address, [grpc.StatusCode.UNAVAILABLE])
        answer = script.pop(0) if state_hash and len(script) > 1 else script[0]
        if isinstance(answer, grpc.StatusCode):
            raise Failed(answer)
        answer.id = answer.id or f"id-{address}"
        return answer

    async def stats(self, address):
        if address not in self.foreign:
            raise Failed(grpc.StatusCode.UNAVAILABLE)
        return self.foreign[address]


def ours(applied, digest, role="follower", **more):
    more = {"term": 2, "last_index": 9, "last_contact_ms": 0} | more
    return StatusResponse(role=role, commit_index=9, applied_index=applied, state_hash=digest, **more)


async def see(admin, *addresses):
    return await probe_cluster(admin, addresses, 5)


async def test_hashes_are_compared_at_a_common_index_only():
    admin = ScriptedAdmin({"a:1": [ours(9, b"y", "leader")], "b:1": [ours(7, b"x"), ours(8, b"z"), ours(9, b"y")]})
    found = await see(admin, "a:1")
    assert (found.common_index, found.differing_index, found.is_settled) == (9, 0, True)
    assert [node.address for node in found.nodes] == ["a:1", "b:1"], "the members are asked, too"
    assert cluster._verdict(found) == 0


@pytest.mark.parametrize(("silent_rounds", "timeout_s", "exit_code"), [({2}, 60, 0), (range(2, 1000), 1, 1)])
async def test_a_leader_that_falls_silent_is_asked_until_the_timeout(silent_rounds, timeout_s, exit_code):
    """Under traffic the nodes are seldom at one index.  Here the followers meet just when the leader is silent."""
    admin = ScriptedAdmin(
        {
            "a:1": [ours(7, b"x", "leader"), ours(9, b"y", "leader")],
            "b:1": [ours(5, b"v"), ours(9, b"y")],
            "c:1": [ours(6, b"w"), ours(9, b"y")],
        }
    )
    scripted, rounds = admin.status, itertools.count(1)

    async def status(address, *, state_hash=False, timeout_s=1.0):
        if address == "a:1" and not state_hash and next(rounds) in silent_rounds:
            raise Failed(grpc.StatusCode.DEADLINE_EXCEEDED)
        return await scripted(address, state_hash=state_hash)

    admin.status = status
    assert cluster._verdict(await probe_cluster(admin, ["a:1"], timeout_s)) == exit_code


async def test_a_node_that_is_reached_at_another_address_counts_once():
    """As from outside of a container, where the members' own addresses may mean nothing."""
    leader, follower = ours(9, b"y", "leader", address="a:1"), ours(9, b"y", address="b:1")
    leader.id, follower.id = "id-a:1", "id-b:1"
    admin = ScriptedAdmin({"a:1": [grpc.StatusCode.UNAVAILABLE], "b:1": [follower]})
    admin.statuses |= {"localhost:1": [leader], "localhost:2": [follower]}

    async def configuration(_address):
        return members("a:1", "b:1")

    admin.configuration = configuration
    found = await see(admin, "localhost:1", "localhost:2")
    assert [node.address for node in found.nodes] == ["localhost:1", "localhost:2"]
    assert (len(found.voters), found.quorum, cluster._verdict(found)) == (2, 2, 0)


async def test_members_that_the_first_node_does_not_know_are_asked_as_well():
    """A server that was removed knows the members of its time."""
    admin = ScriptedAdmin({"old:1": [ours(3, b"x")], "a:1": [ours(9, b"y", "leader")], "b:1": [ours(9, b"y")]})

    async def configuration(address):
        return members("a:1") if address == "old:1" else members("a:1", "b:1")

    admin.configuration = configuration
    found = await see(admin, "old:1")
    assert [(node.address, node.suffrage) for node in found.nodes] == [
        ("old:1", "none"), ("a:1", "voter"), ("b:1", "voter"),
    ]  # fmt: skip
    assert (found.quorum, found.common_index) == (2, 9), "the hashes of the members are compared without it"


async def test_hashes_that_differ_are_found(capsys):
    found = await see(ScriptedAdmin({"a:1": [ours(9, b"y", "leader")], "b:1": [ours(9, b"x")]}), "b:1")
    assert found.differing_index == 9
    assert cluster._verdict(found) == 1
    assert "state hashes differ at index 9" in capsys.readouterr().err


async def test_without_a_leader_there_is_no_lag(capsys):
    found = await see(ScriptedAdmin({"a:1": [ours(9, b"y")]}), "a:1")
    assert (found.leader, found.nodes[0].lag, found.nodes[0].suffrage, found.quorum) == (None, None, "unknown", 0)
    assert cluster._verdict(found) == 1
    assert "the cluster has no leader" in capsys.readouterr().err


async def test_the_status_names_the_cluster(capsys):
    cluster._show(await see(ScriptedAdmin({"a:1": [ours(9, b"y", "leader", cluster_id="aa")]}), "a:1"), {}, json=False)
    assert capsys.readouterr().out.endswith("\ncluster aa\n")


@pytest.mark.parametrize(("other", "words"), [("bb", "cluster bb"), ("", "a cluster without an identity")])
async def test_another_cluster_at_the_address_of_a_member_is_named_and_does_not_count(capsys, other, words):
    stranger = StatusResponse(id="x", role="leader", term=7, applied_index=9, state_hash=b"z", cluster_id=other)
    own = {"a:1": [ours(9, b"y", "leader", cluster_id="aa")], "b:1": [ours(9, b"y", cluster_id="aa")]}
    found = await see(ScriptedAdmin({**own, "c:1": [stranger]}), "a:1")
    assert (found.leader.address, found.differing_index, len(found.voters), found.may_fail) == ("a:1", 0, 3, 0)
    assert cluster._verdict(found) == 1
    assert f"belong to different clusters: a:1 to cluster aa; c:1 to {words}" in capsys.readouterr().err


async def test_a_member_that_runs_at_another_address_counts_once():
    admin = ScriptedAdmin({"new:1": [ours(9, b"y", "leader", id="id-old:1", address="new:1")]})

    async def configuration(_address):
        return members("old:1")

    admin.configuration = configuration
    assert [node.address for node in (await see(admin, "new:1")).voters] == ["new:1"]


async def test_a_node_with_a_new_directory_is_not_taken_for_one_without_a_network(capsys):
    found = await see(ScriptedAdmin({"a:1": [StatusResponse(role="follower")]}), "a:1")
    (trouble,) = troubles_of(found)
    assert "its data directory is new; check --data-dir" in trouble
    assert cluster._verdict(found) == 1
    assert "no node that answers belongs to a cluster" in capsys.readouterr().err


async def test_a_foreign_node_has_no_hash():
    stats = {
        "state": "Leader",
        "term": "2",
        "last_log_index": "12",
        "commit_index": "11",
        "applied_index": "10",
        "last_snapshot_index": "5",
        "last_contact": "0",
    }
    unknown = [grpc.StatusCode.UNIMPLEMENTED]
    found = await see(
        ScriptedAdmin({"a:1": unknown, "b:1": [ours(9, b"x")], "c:1": unknown}, {"a:1": stats}), "a:1", "d:1"
    )
    foreign, away, own, silent = found.nodes
    assert foreign == MemberStatus("a:1", "id-a:1", MemberRole.LEADER, 2, 12, 11, 10, 5, 0.0, suffrage="voter", lag=1)
    assert (found.leader, foreign.state_hash, own.state_hash) == (foreign, "-", b"x".hex())
    assert [node.lag for node in found.nodes] == [1, None, 2, None]
    assert not away.answers
    assert not silent.answers
    assert found.is_settled
    assert cluster._verdict(found) == 4


@pytest.mark.parametrize("text", ["", "many", "-1", "²", "9" * 5000])
async def test_a_foreign_number_that_is_none_is_shown_as_0(text):
    admin = ScriptedAdmin({"a:1": [grpc.StatusCode.UNIMPLEMENTED]}, {"a:1": {"state": "Follower", "term": text}})
    assert (await see(admin, "a:1")).nodes[0].term == 0


async def test_a_state_that_is_being_replaced_has_no_hash_for_now():
    admin = ScriptedAdmin({"a:1": [grpc.StatusCode.RESOURCE_EXHAUSTED]})
    whole = ours(4, b"", last_contact_ms=0)

    async def status(address, *, state_hash=False, timeout_s=1.0):
        return whole if not state_hash else await ScriptedAdmin.status(admin, address)

    admin.status = status
    (node,) = (await see(admin, "a:1")).nodes
    assert (node.applied_index, node.state_hash, node.last_contact_ms) == (4, "-", 0)


def test_of_two_leaders_the_newer_counts():
    found = ClusterStatus()
    found.note(
        [
            MemberStatus("a:1", role=MemberRole.LEADER, term=3, commit_index=5),
            MemberStatus("b:1", role=MemberRole.LEADER, term=4, commit_index=6),
        ]
    )
    assert found.leader.address == "b:1"


def standing(*, silent=False):
    """A leader, a voter that may be down, a nonvoter, and a server that was removed."""
    found = ClusterStatus()
    addresses = [f"192.168.100.10{number}:50051" for number in range(4)]
    found.note(
        [
            MemberStatus(
                addresses[0], f"id-{addresses[0]}", MemberRole.LEADER, 31, 120_000, 110_000, 110_000, 5, 0.0, "ab" * 32
            ),
            MemberStatus(addresses[1], f"id-{addresses[1]}")
            if silent
            else MemberStatus(
                addresses[1], f"id-{addresses[1]}", MemberRole.FOLLOWER, 31, 9, 9, 109_000, 5, 40.0, "ab" * 32
            ),
            MemberStatus(
                addresses[2], f"id-{addresses[2]}", MemberRole.FOLLOWER, 31, 9, 9, 110_000, 5, None, "ab" * 32
            ),
            MemberStatus(
                addresses[3], f"id-{addresses[3]}", MemberRole.PRE_CANDIDATE, 31, 9, 9, 100, 5, 40.0, "cd" * 32
            ),
        ]
    )
    found.place(members(*addresses[:3], nonvoters=addresses[2:3]))
    return found


def shown(monkeypatch, found, *arguments, journals=None):
    async def looked(addresses, _tls):
        assert addresses == ("a:1", "b:1")
        return found, journals or {}, []

    monkeypatch.setattr(cluster, "_probe", looked)
    return main(["cluster", "status", "--target", "multi:///a:1,b:1", *arguments])


def test_nodes_as_a_table_say_what_each_is(monkeypatch, capsys):
    assert shown(monkeypatch, standing()) == 0
    lines = capsys.readouterr().out.splitlines()
    rows = [line.split() for line in lines]
    assert rows[1][2:] == ["leader", "31", "110000", "0", "0", "ms", "abababab"]
    assert rows[2][2:] == ["follower", "31", "109000", "1000", "40", "ms", "abababab"]
    assert rows[3][2:] == ["nonvoter", "31", "110000", "0", "never", "abababab"]
    assert rows[4][2] == "non-member"
    assert lines[5] == "2 voters, quorum 2; 2 answer, so 0 more may fail"


def test_a_status_with_short_ids_fits_80_columns(monkeypatch, capsys):
    found = standing()
    found.nodes = [
        msgspec.structs.replace(node, id=f"node{name}") for name, node in zip("ABCD", found.nodes, strict=True)
    ]
    monkeypatch.setenv("COLUMNS", "80")
    shown(monkeypatch, found)
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert sum("192.168.100.10" in line for line in lines) == 4


def test_a_voter_that_does_not_answer_is_told_and_is_an_exit_code_of_its_own(monkeypatch, capsys):
    assert shown(monkeypatch, standing(silent=True)) == 4
    printed = capsys.readouterr()
    assert "2 voters, quorum 2; 1 answers, so 0 more may fail" in printed.out
    assert printed.err.endswith("matchengine: voters that do not answer: id-192.168.100.101:50051\n")


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"fsync_us": 250_000.0}, "b: a sync of the log takes 250 ms; check its disk, and what else writes to it"),
        ({"lag": 20_000}, "b: 20,000 entries behind; check its CPU time"),
        ({"last_contact_ms": 5000.0}, "b: hears no leader; check the network"),
        ({"last_contact_ms": None}, "b: hears no leader; check the network"),
        ({"role": MemberRole.PRE_CANDIDATE}, "b: asks for votes and gets no majority; check the network"),
        ({"clock_offset_ms": -90_000.0}, "b: its clock is 90.0 s behind the cluster's time, so it does not lead"),
        ({"clock_offset_ms": 900.0}, ""),
        ({"certificate_ends_at": 1, "authority_ends_at": 2**33}, "b: the certificate of node b expired on 1970-01-01"),
        ({"certificate_ends_at": 2**33, "authority_ends_at": 1}, "b: the certificate of the authority expired on"),
        ({"certificate_ends_at": 2**33, "authority_ends_at": 2**33}, ""),
        ({"role": MemberRole.NO_ANSWER, "lag": 20_000}, ""),
        ({"suffrage": MemberSuffrage.NONE, "lag": 20_000}, ""),
        ({}, ""),
    ],
)
def test_a_node_in_trouble_is_named_with_what_to_check(changes, words):
    found = ClusterStatus()
    well = MemberStatus("b:1", "b", MemberRole.FOLLOWER, 3, last_contact_ms=40.0, suffrage=MemberSuffrage.VOTER, lag=0)
    found.note([msgspec.structs.replace(well, **changes)])
    lines = troubles_of(found)
    assert len(lines) == bool(words)
    assert not lines or lines[0].startswith(words)


async def test_a_voter_with_a_wrong_clock_degrades_the_cluster(capsys):
    statuses = {"a:1": [ours(9, b"x", "leader", clock_offset_ms=0)], "b:1": [ours(9, b"x", clock_offset_ms=5000)]}
    assert cluster._verdict(await see(ScriptedAdmin(statuses), "a:1")) == 4
    assert capsys.readouterr().err == "matchengine: voters with a wrong clock: id-b:1\n"


def test_watch_shows_the_status_again_without_hashes(monkeypatch, capsys):
    looks = []

    async def looked(_admin, addresses, timeout_s, *, with_hashes):
        looks.append((addresses, timeout_s, with_hashes))
        if len(looks) == 3:
            raise KeyboardInterrupt
        found = standing()
        found.nodes[0] = msgspec.structs.replace(found.nodes[0], commit_index=1000 * len(looks))
        return found

    async def no_journals(*_):
        return {}

    monkeypatch.setattr(cluster, "probe_cluster", looked)
    monkeypatch.setattr(cluster, "_journals", no_journals)
    monkeypatch.setattr(cluster, "_REFRESH_S", 0)
    with pytest.raises(SystemExit, match="130"):
        main(["cluster", "status", "--watch", "--addresses", "a:1"])
    assert looks == [(("a:1",), 0, False)] * 3
    out = capsys.readouterr().out
    assert out.count("2 voters, quorum 2") == 2
    assert out.count("entries/s") == 1


def test_each_node_says_what_its_journal_has(monkeypatch, capsys):
    found, mib = standing(), 2**20
    sizes = {"is_on_disk": True, "bytes": 12 * mib, "max_bytes": 4096 * mib}
    journals = (
        JournalStatus(**sizes, free_bytes=80_000 * mib),
        JournalStatus(
            **sizes, free_bytes=5000 * mib, complete_since=1, missing=[{"after": 7, "until": 90}], is_repairing=True
        ),
        JournalStatus(complete_since=86_400 * 10**9),
    )
    by_address = {node.address: journal for node, journal in zip(found.nodes, journals, strict=False)}
    assert shown(monkeypatch, found, journals=by_address) == 0
    lines = [line.split(": ", 1)[1] for line in capsys.readouterr().out.splitlines() if "journal" in line]
    assert lines == [
        "journal complete, 12 of 4,096 MiB; 80,000 MiB free",
        "journal complete since 1970-01-01T00:00:01Z, 12 of 4,096 MiB; 5,000 MiB free",
        "its journal lacks entries 8 to 90, and asks the other members for them",
        "the disk has 5,000 MiB free, and journal and log may need 5,992 more; make room, or lower --journal-size",
        "journal off; memory is complete since 1970-01-02T00:00:00Z",
    ]
    shown(monkeypatch, found, "--json", journals=by_address)
    whole, lacking, _, without = (msgspec.json.decode(line)["journal"] for line in capsys.readouterr().out.splitlines())
    assert (whole["complete_since"], whole["bytes"], without) == (0, 12 * mib, None)
    assert lacking["missing"] == [{"after": 7, "until": 90}]


def test_json_has_numbers_for_everything(monkeypatch, capsys):
    assert shown(monkeypatch, standing(silent=True), "--json") == 4
    leader, silent, nonvoter, removed = map(msgspec.json.decode, capsys.readouterr().out.splitlines())
    assert (leader["lag"], leader["last_contact_ms"], leader["suffrage"]) == (0, 0.0, "voter")
    assert (silent["role"], silent["lag"], silent["last_contact_ms"]) == ("no answer", None, None)
    assert (nonvoter["suffrage"], removed["suffrage"], removed["last_contact_ms"]) == ("nonvoter", "none", 40.0)


@pytest.mark.parametrize(
    ("text", "milliseconds"),
    [("0", 0), ("0s", 0), ("33.5ms", 33.5), ("1m2.5s", 62_500), ("250\u00b5s", 0.25), ("never", None), ("", None)],
)
def test_durations_of_go(text, milliseconds):
    assert go_duration_ms(text) == milliseconds


async def test_status_tells_the_feature_levels(capsys):
    levels = {"active_levels": FeatureLevels(library=1), "newest_levels": FeatureLevels(library=1, machine=2)}
    found = await see(ScriptedAdmin({"a:1": [ours(9, b"y", "leader", **levels)], "b:1": [ours(9, b"y")]}), "a:1")
    assert [(node.level, node.newest_level) for node in found.nodes] == [("1.0", "1.2"), ("", "")]
    assert cluster._levels_line(found) == "feature level 1.0; executed up to 1.2 by id-a:1"
    assert cluster._levels_line(await see(ScriptedAdmin({"b:1": [ours(9, b"y")]}), "b:1")) == "feature level unknown"


class ScriptedLeader(ClusterServicer):
    """Answers an upgrade, and remembers what was asked."""

    def __init__(self, answer):
        self.answer = answer
        self.asked = []

    async def Upgrade(self, request, context):
        self.asked.append(request)
        if not isinstance(self.answer, UpgradeResponse):
            await context.abort(*self.answer)
        return self.answer


def upgrade(answer, *arguments):
    """``matchengine cluster upgrade`` at a leader that answers so: exit code, and what it was asked."""
    leader = ScriptedLeader(answer)

    async def scripted(_addresses, _tls, call):
        server = grpc.aio.server()
        add_ClusterServicer_to_server(leader, server)
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        channels = Channels()
        try:
            return await call(Admin(channels), f"127.0.0.1:{port}")
        finally:
            await channels.close()
            await server.stop(None)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cluster, "at_leader", scripted)
        return main(["cluster", "upgrade", *arguments]), leader.asked


RAISED = UpgradeResponse(
    before=FeatureLevels(),
    after=FeatureLevels(library=1),
    index=7,
    members=[MemberLevels(id="nodeA", address="a:1", newest=FeatureLevels(library=1, machine=2))],
)


@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        ((), "feature level 1.0 is in force since index 7; it was 0.0"),
        (("--dry-run", "--level", "1.0"), "feature level 0.0 is in force; it can be raised to 1.0"),
    ],
)
def test_an_upgrade_tells_what_is_in_force_and_what_the_members_can(capsys, arguments, line):
    code, (asked,) = upgrade(RAISED, *arguments)
    assert (code, asked.dry_run, asked.HasField("levels")) == (0, bool(arguments), bool(arguments))
    assert not arguments or asked.levels == FeatureLevels(library=1)
    assert capsys.readouterr().out.splitlines() == [line, "  nodeA at a:1 executes up to 1.2"]


def test_an_upgrade_with_nothing_to_do_says_so(capsys):
    assert upgrade(UpgradeResponse(before=FeatureLevels(library=1), after=FeatureLevels(library=1)))[0] == 0
    assert capsys.readouterr().out == "feature level 1.0 is already in force\n"


def test_an_upgrade_as_json(capsys):
    assert upgrade(RAISED, "--json")[0] == 0
    members = '[{"id":"nodeA","address":"a:1","newest_level":"1.2"}]'
    assert capsys.readouterr().out == (
        f'{{"before":"0.0","after":"1.0","index":7,"dry_run":false,"members":{members}}}\n'
    )


NOT_LEADER = failure_metadata(FailureReason.NOT_LEADER)


@pytest.mark.parametrize(
    ("answer", "code", "words"),
    [
        ((grpc.StatusCode.FAILED_PRECONDITION, "no:\n  nodeB did not answer"), 1, "no:\n  nodeB did not answer"),
        ((grpc.StatusCode.UNKNOWN, "leadership lost"), 3, "may still be raised: leadership lost"),
        ((grpc.StatusCode.UNAVAILABLE, "node is not the leader", NOT_LEADER), 3, "node is not the leader"),
        ((grpc.StatusCode.UNAVAILABLE, "failed to connect to all addresses"), 3, "does not answer"),
    ],
)
def test_an_upgrade_that_is_not_made_says_why(capsys, answer, code, words):
    assert upgrade(answer)[0] == code
    printed = capsys.readouterr()
    assert (words in printed.err, printed.out) == (True, "")


@pytest.mark.parametrize(
    ("changes", "heard"),
    [
        ({"role": "pre_candidate", "last_contact_ms": None}, "never"),
        ({"last_contact_ms": 12_400}, "12 s"),
        ({"term": 1}, "0 ms"),
    ],
)
async def test_a_voter_that_does_not_follow_the_leader_is_no_reserve(capsys, changes, heard):
    statuses = {"a:1": [ours(9, b"y", "leader")], "b:1": [ours(9, b"y")], "c:1": [ours(9, b"y", **changes)]}
    found = await see(ScriptedAdmin(statuses), "a:1")
    cluster._show(found, {}, json=False)
    assert cluster._verdict(found) == 4
    printed = capsys.readouterr()
    assert heard in printed.out.splitlines()[3]
    assert "3 voters, quorum 2; 3 answer, 1 of them cut off from the leader, so 0 more may fail" in printed.out
    assert printed.err == "matchengine: voters that do not follow the leader: id-c:1\n"


async def test_a_voter_at_whose_address_another_member_answers_is_missing(capsys):
    second = ours(9, b"y", id="id-b:1", address="b:1")
    found = await see(ScriptedAdmin({"a:1": [ours(9, b"y", "leader")], "b:1": [second], "c:1": [second]}), "a:1")
    assert (len(found.voters), found.may_fail, cluster._verdict(found)) == (3, 0, 4)
    assert capsys.readouterr().err == "matchengine: voters that do not answer: id-c:1\n"


# --- what is slow --------------------------------------------------------------------------


async def test_the_leaders_round_trips_are_shown(capsys):
    leader = ours(9, b"y", "leader", round_trips_ms={"id-b:1": 0.42, "id-c:1": 81})
    follower = ours(9, b"y", round_trips_ms={"id-a:1": 5, "id-c:1": 5})
    found = await see(ScriptedAdmin({"a:1": [leader], "b:1": [follower], "c:1": [ours(9, b"y")]}), "a:1")
    cluster._show(found, {}, json=False)
    assert "\nround trips from id-a:1: id-b:1 0.4 ms, id-c:1 81.0 ms\n" in capsys.readouterr().out
    cluster._show(found, {}, json=True)
    lines = map(msgspec.json.decode, capsys.readouterr().out.splitlines())
    assert [line["round_trip_ms"] for line in lines] == [None, 0.42, 81]


@pytest.mark.parametrize(("stall_ms", "exit_code"), [(4_999, 0), (12_000, 4)])
async def test_commits_that_have_stopped_degrade_the_cluster(capsys, stall_ms, exit_code):
    leader = ours(9, b"y", "leader", last_index=39, commit_stall_ms=stall_ms)
    found = await see(ScriptedAdmin({"a:1": [leader], "b:1": [ours(9, b"y")], "c:1": [ours(9, b"y")]}), "a:1")
    cluster._show(found, {}, json=False)
    assert cluster._verdict(found) == exit_code
    out = capsys.readouterr().out
    assert ("id-a:1: has committed nothing for 12 s, and 30 entries wait" in out) == bool(exit_code)
    assert ("may fail" in out) == (not exit_code)


@pytest.mark.parametrize(
    ("applied", "idle_ms", "transfer", "words"),
    [
        (5, 12_000, None, "has applied nothing for 12 s, although it is behind"),
        (5, 12_000, SlowTransfer(is_snapshot=True), "is slow: it has applied nothing for 12 s, while the leader sends"),
        (5, 12_000, SlowTransfer(entry_bytes=2**20), "is slow: it has applied nothing for 12 s, while 1,048,576 bytes"),
        (5, 900, None, ""),
        # It lacks only the first entry after a quiet time.
        (8, 12_000, None, ""),
    ],
)
async def test_a_follower_that_applies_nothing_is_named(applied, idle_ms, transfer, words):
    transfers = {} if transfer is None else {"id-b:1": transfer}
    leader = ours(9, b"", "leader", earlier_commit_index=8, slow_transfers=transfers)
    found = await see(ScriptedAdmin({"a:1": [leader], "b:1": [ours(applied, b"", apply_idle_ms=idle_ms)]}), "a:1")
    lines = troubles_of(found)
    assert len(lines) == bool(words)
    assert not lines or lines[0].startswith(f"id-b:1: {words}")


async def test_a_stalled_voter_is_no_reserve():
    leader = ours(9, b"", "leader", earlier_commit_index=9)
    stalled = ours(5, b"", apply_idle_ms=12_000)
    found = await see(ScriptedAdmin({"a:1": [leader], "b:1": [ours(9, b"")], "c:1": [stalled]}), "a:1")
    assert quorum_line(found) == "3 voters, quorum 2; 3 answer, 1 of them stalled, so 0 more may fail"


class DistantAdmin(ScriptedAdmin):
    """The handshakes with each node take ``handshake_s``, and continue after a call has timed out."""

    def __init__(self, statuses, handshake_s):
        super().__init__(statuses)
        self._handshake_s = handshake_s
        self.waited_s = dict.fromkeys(statuses, 0.0)

    def _connect(self, address, timeout_s):
        if self.waited_s[address] + timeout_s < self._handshake_s:
            self.waited_s[address] += timeout_s
            raise Failed(grpc.StatusCode.DEADLINE_EXCEEDED)
        self.waited_s[address] = self._handshake_s

    async def configuration(self, address):
        self._connect(address, 1.0)
        return await super().configuration(address)

    async def status(self, address, *, state_hash=False, timeout_s=1.0):
        self._connect(address, timeout_s)
        return await super().status(address, state_hash=state_hash)


async def test_distant_nodes_are_not_silent_because_of_their_handshakes():
    admin = DistantAdmin({"a:1": [ours(9, b"y", "leader")], "b:1": [ours(9, b"y")], "c:1": [ours(9, b"y")]}, 2.5)
    found = await see(admin, "b:1")
    assert (len(found.voters), cluster._verdict(found)) == (3, 0)


@pytest.mark.parametrize(("timeout_s", "waited_s"), [(5, 3), (0, 1)])
async def test_the_wait_for_a_node_that_hangs_is_bounded(timeout_s, waited_s):
    admin = DistantAdmin({"a:1": [ours(9, b"y", "leader")], "b:1": [ours(9, b"y")]}, 100)
    admin.waited_s["a:1"] = 100
    found = await probe_cluster(admin, ["a:1"], timeout_s)
    assert (cluster._verdict(found), admin.waited_s["b:1"]) == (4, waited_s)
