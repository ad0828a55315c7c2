"""The resting orders of positions that can only be reduced: in a frozen account, or in a contract without a mark.

Rules of this file.  After every command, no such position has a forbidden order.  So a restored state finds the same
ones as the state that it was copied from: none, or those that a rise of the level has left.
"""

from collections.abc import Iterator

from matchengine.exchange.futures.state import State
from matchengine.exchange.futures.wallets import SIGN, BookOrder, Position, Wallet


def forbidden_orders(state: State, position: Position) -> Iterator[BookOrder]:
    """The resting orders that could open a restricted position, or could give a frozen account's money away."""
    if not state.restriction_of_resting(position):
        return
    contract = position.contract
    has_bound = position.wallet.account in state.frozen and contract.mark
    for side, sign in SIGN.items():
        room = position.closable(side)
        for order in state.resting(position.wallet, contract, side):
            if order.position is not position:
                continue
            is_beyond_bound = has_bound and sign * (order.price - contract.market_bound(side)) > 0
            could_open = order.leaves > room and not order.is_reduce_only
            if is_beyond_bound or could_open:
                yield order
            else:
                room -= order.leaves


def note_forbidden(state: State, wallet: Wallet) -> None:
    """Let the command under way, or else the next batch, cancel an account's forbidden orders."""
    for position in wallet.positions.values():
        if any(forbidden_orders(state, position)):
            state.note_orders(position)


def note_frozen(state: State) -> None:
    """The same for all frozen accounts."""
    for account in state.wallets.keys() & state.frozen:
        note_forbidden(state, state.wallets[account])
