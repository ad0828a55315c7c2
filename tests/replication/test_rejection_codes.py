"""The code of a RejectedError reaches whoever sent the command."""

from unittest.mock import AsyncMock

import msgspec
import pytest
from grpc import StatusCode
from library_nodes import Cluster

from matchengine import Machine, RejectedError
from matchengine.replication.server.errors import abort_for_stock_client


class Knock(msgspec.Struct):
    code: str | None

    def __post_init__(self):
        if self.code == "BEFORE_THE_LOG":
            raise RejectedError("closed ÿ", code=self.code)


class Door(Machine[Knock, None]):
    def execute(self, knock):
        raise RejectedError("closed ÿ", code=knock.code)


class OwnCodeError(RejectedError):
    code = "NOT_FOUND"


async def test_a_command_and_its_repetition_get_the_code(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        await cluster.start(machine=Door)
        node = await cluster.leader()
        for code in 2 * [None, "LOCKED", "BEFORE_THE_LOG"]:
            with pytest.raises(RejectedError) as raised:
                await node.apply({"code": code}, request_id=str(code))
            assert (str(raised.value), raised.value.code) == ("closed ÿ", code)


@pytest.mark.parametrize(
    ("error", "code", "status"),
    [
        (RejectedError("no", code="NOT_FOUND"), "NOT_FOUND", StatusCode.NOT_FOUND),
        (RejectedError("no", code=StatusCode.ABORTED), "ABORTED", StatusCode.ABORTED),
        (RejectedError("no", code="LOCKED"), "LOCKED", StatusCode.FAILED_PRECONDITION),
        (RejectedError("no", code="OK"), "OK", StatusCode.FAILED_PRECONDITION),
        (OwnCodeError("no"), "NOT_FOUND", StatusCode.FAILED_PRECONDITION),
    ],
)
async def test_a_given_code_that_names_a_grpc_error_is_the_status(error, code, status):
    context = AsyncMock()
    await abort_for_stock_client(context, error)
    assert (error.code, *context.abort.call_args.args[:2]) == (code, status, "no")
