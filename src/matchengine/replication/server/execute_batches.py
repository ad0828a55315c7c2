"""Serves each command in a call of ``Machine.Execute`` or ``Machine.Forward`` as if it had a call of its own."""

import asyncio
from collections.abc import Awaitable, Callable

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.caller import CLIENT
from matchengine.replication.admission.quotas import CallLimits
from matchengine.replication.ingress.command_batches import MAX_BATCH_COMMANDS
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.server.errors import failure_of
from matchengine.v1.machine_pb2 import ExecuteRequest, ExecuteResponse, ExecuteResult, ForwardRequest


async def execute_all[Q: (ExecuteRequest, ForwardRequest)](
    request: Q, execute: Callable[[Q], Awaitable[bytes]], limits: CallLimits
) -> ExecuteResponse:
    """The response to the request's first command and its further ones."""
    if not request.further:
        return ExecuteResponse(answer=await execute(request))
    require_at_most("further", len(request.further), MAX_BATCH_COMMANDS - 1, "commands")
    require_at_most("further.further", sum(len(each.further) for each in request.further), 0, "commands")
    client = CLIENT.get()
    admitted: int
    with limits.further_calls(client, len(request.further)) as admitted:
        limits.charge(client, admitted)
        commands = (request, *request.further[:admitted])
        return ExecuteResponse(results=await asyncio.gather(*(_result_of(each, execute) for each in commands)))


async def _result_of[Q: (ExecuteRequest, ForwardRequest)](
    command: Q, execute: Callable[[Q], Awaitable[bytes]]
) -> ExecuteResult:
    try:
        return ExecuteResult(answer=await execute(command))
    except MatchEngineError as error:
        status = failure_of(error)
        # A rejection's text may have lone surrogates, which protobuf refuses.
        details = status.text.encode(errors="replace").decode()
        return ExecuteResult(code=status.code.value[0], details=details, metadata=dict(status.metadata()))
