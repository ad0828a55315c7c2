"""A node's role is read from the enum, or from the text of an older program."""

import pytest

from matchengine.replication.client.nodes.server_role import MemberRole, is_leader, role_of
from matchengine.v1 import cluster_pb2 as pb


@pytest.mark.parametrize(
    ("status", "role"),
    [
        (pb.StatusResponse(role="other words", server_role=pb.SERVER_ROLE_LEADER), MemberRole.LEADER),
        (pb.StatusResponse(role="leader"), MemberRole.LEADER),
        (pb.StatusResponse(role="pre_candidate"), MemberRole.PRE_CANDIDATE),
        (pb.StatusResponse(role="shutdown"), MemberRole.SHUTDOWN),
        (pb.StatusResponse(role="of a newer program"), MemberRole.UNKNOWN),
        (pb.StatusResponse(role="no answer"), MemberRole.UNKNOWN),
        (pb.StatusResponse(role="leader", server_role=99), MemberRole.UNKNOWN),
        (pb.StatusResponse(), MemberRole.UNKNOWN),
    ],
)
def test_a_role_is_known_from_enum_or_text(status, role):
    assert role_of(status) is role
    assert is_leader(status) is (role is MemberRole.LEADER)
