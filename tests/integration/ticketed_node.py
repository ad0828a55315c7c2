"""A node that logs a payout only for a ticket, so that a test can stop a redemption in its middle.

ticketed_node.py DIRECTORY ARGUMENTS...: each payout removes one file from the directory, and waits if there is none.
"""

import asyncio
import sys
from pathlib import Path

from matchengine.cli.main import main
from matchengine.exchange.codec import pack_batch_header
from matchengine.exchange.layout import KIND_PAYOUT
from matchengine.replication.ingress.session_requests import SessionRequests


def require_tickets(directory):
    propose = SessionRequests.propose

    async def with_ticket(self, request, command, *more, **options):
        while command.startswith(pack_batch_header(KIND_PAYOUT, 1)) and self._node.is_leader:
            if ticket := next(directory.iterdir(), None):
                ticket.unlink()
                break
            await asyncio.sleep(0.01)
        return await propose(self, request, command, *more, **options)

    SessionRequests.propose = with_ticket


if __name__ == "__main__":
    require_tickets(Path(sys.argv[1]))
    sys.exit(main(sys.argv[2:]))
