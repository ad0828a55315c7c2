"""The state of the house as the part ``futures`` of a snapshot, and the invariants that every state keeps.

::

    futures     = count | contract* ; if count is not 0: count | wallet*, by account | count | order*, by id
                  | count | conditional*, by id | timers*, for each contract, from the level FAIR_CONTRACTS on
                  | unearned, from the level PROFIT_TOTALS on
    contract    = instrument | pinned mark | funding rate | funding time | mark and is released, from the level
                  FIXED_MARKS on | bytes of terms | count | (time | rate | mark)*
    wallet      = account | cross wallet | update time | is hedged | is exempt | count | (contract | leverage)*
                  | count | isolated contract* | count | position*
    position    = contract | side | lots | cost | break-even cost | realised profit | isolated wallet | update time
    order       = order id | position side | flags | linked order id
    conditional = order id | position side | flags | entry time | best price | bytes of its command | bytes of its text
    timers      = count | (account | time)*, by account
    unearned    = count | (account | quotient | remainder)*, by account: the sum, divided by 2**64

Every number is an i128, and bytes follow their count.  All else follows from this and from the books.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from itertools import chain
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.assets import AssetTable
from matchengine.exchange.books import Books
from matchengine.exchange.client_ids import FIRST_TEXT, number_of
from matchengine.exchange.codec import COMMAND_BYTES, FuturesTerms, unpack_commands
from matchengine.exchange.full_reports import AMOUNT_BYTES, pack_amount, unpack_amount
from matchengine.exchange.futures import checks, triggers
from matchengine.exchange.futures.contracts import (
    KEPT_FUNDINGS,
    MAX_FEE,
    MAX_FUNDING_RATE,
    MAX_LEVERAGE,
    Contract,
    PastFunding,
    unpack_terms,
)
from matchengine.exchange.futures.liquidation import set_alarms
from matchengine.exchange.futures.orders import add_conditional
from matchengine.exchange.futures.state import ContractMarket, State
from matchengine.exchange.futures.wallets import SIGN, BookOrder, ConditionalOrder, Position, TrailGroup, Wallet
from matchengine.exchange.instruments import InstrumentTable
from matchengine.exchange.types import MAX_AMOUNT_UNITS, MAX_INT64, CommandType, FuturesFlag, PositionSide

#: Of a wallet with one position, or of an order.
_ROW_BYTES: Final = 23 * AMOUNT_BYTES

#: A wallet can hold all of its asset, and no profit gets this far beyond that.  Larger sums could overflow 128 bits.
_MAX_SUM: Final = MAX_AMOUNT_UNITS + 2**124
#: The same money can be lost and transferred in again and again, so an unearned sum is stored as two numbers.
_UNEARNED_DIVISOR: Final = 2**64
_MAX_BYTES: Final = 4096
_CHUNK_BYTES: Final = 2**20
_MAX_ACCOUNT: Final = 2**32 - 1
_MAX_FLAGS: Final = FuturesFlag.ONLY_BOOK - 1
#: Wallets or orders between two pauses.
_PIECE: Final = 256


def freeze(state: State, *, with_timers: bool) -> list[bytes]:
    """The present state, in chunks of at most 1 MiB."""
    packed = b"".join(chain(_rows(state), _timer_rows(state) if with_timers else (), _unearned_rows(state)))
    return [packed[at : at + _CHUNK_BYTES] for at in range(0, len(packed), _CHUNK_BYTES)]


def bytes_to_copy(state: State) -> int:
    """About how much memory :func:`freeze` needs."""
    return _ROW_BYTES * (len(state.wallets) + len(state.orders) + len(state.conditional_orders) + state.timer_count)


def _numbers(*numbers: int) -> bytes:
    return b"".join(map(pack_amount, numbers))


def _counted(data: bytes) -> bytes:
    return _numbers(len(data)) + data


def _rows(state: State) -> Iterator[bytes]:
    yield _numbers(len(state.markets))
    if not state.markets:
        return
    for market in state.markets.values():
        contract = market.contract
        yield _numbers(contract.number, contract.pinned_mark, contract.funding_rate, contract.funding_time)
        if state.has_fixed_marks:
            yield _numbers(contract.mark, contract.is_released)
        yield _counted(contract.terms.pack())
        yield _numbers(len(contract.fundings))
        yield from (_numbers(each.time, each.rate, each.mark) for each in contract.fundings)
    yield _numbers(len(state.wallets))
    for account in sorted(state.wallets):
        yield from _wallet_rows(state.wallets[account])
    yield _numbers(len(state.orders))
    for order_id, order in state.orders.items():
        yield _numbers(order_id, order.position.side, order.flags, order.linked_order_id)
    yield _numbers(len(state.conditional_orders))
    for waiting in state.conditional_orders.values():
        yield _numbers(waiting.order_id, waiting.position.side, waiting.flags, waiting.entry_time, waiting.best)
        yield _counted(waiting.command.pack())
        yield _counted(waiting.text_id.encode())


def _timer_rows(state: State) -> Iterator[bytes]:
    for market in state.markets.values():
        yield _numbers(len(market.cancel_timers))
        yield from (_numbers(*each) for each in market.cancel_timers.highs())


def _unearned_rows(state: State) -> Iterator[bytes]:
    if state.markets and state.has_profit_totals:
        sums = sorted((each.account, each.unearned) for each in state.wallets.values() if each.unearned is not None)
        yield _numbers(len(sums))
        yield from (_numbers(account, *divmod(unearned, _UNEARNED_DIVISOR)) for account, unearned in sums)


def _wallet_rows(wallet: Wallet) -> Iterator[bytes]:
    yield _numbers(wallet.account, wallet.cross, wallet.update_time, wallet.is_hedged, wallet.is_exempt)
    yield _numbers(len(wallet.leverages))
    yield from (_numbers(*each) for each in sorted(wallet.leverages.items()))
    yield _numbers(len(wallet.isolated), *sorted(wallet.isolated))
    yield _numbers(len(wallet.positions))
    for each in wallet.sorted_positions():
        yield _numbers(each.contract.number, each.side, each.lots, each.cost, each.break_even_cost)
        yield _numbers(each.realized_profit, each.isolated_wallet, each.update_time)


class Loader:
    """Fills an empty state from what :func:`freeze` has written; ``take(n)`` reads n bytes.

    It raises ValueError for what cannot be.
    """

    def __init__(self, state: State, take: Callable[[int], bytes], books: Books) -> None:
        self._state = state
        self._take = take
        self._books = books

    def load(self, instruments: InstrumentTable, assets: AssetTable) -> Iterator[None]:
        """Read the part up to its timers; it yields after each piece of work."""
        state = self._state
        for _ in range(self._number("count of contracts")):
            self._contract(instruments, assets)
        if not state.markets:
            return
        for read in self._wallet, self._order, self._conditional_order:
            for place in range(self._number("count")):
                read()
                if not place % _PIECE:
                    yield
        for place, wallet in enumerate(state.wallets.values()):
            state.transferred += wallet.total - sum(each.cost for each in wallet.positions.values())
            if not place % _PIECE:
                yield
        yield from verify(state, self._books)
        for place, wallet in enumerate(state.wallets.values()):
            for group in () if wallet.is_exempt else wallet.margin_groups():
                has_call = set_alarms(state, group, group.equity(), group.maintenance_margin())
                for position in group.positions:
                    position.has_margin_call = has_call
            if not place % _PIECE:
                yield

    def load_timers(self) -> Iterator[None]:
        """Read the cancel timers."""
        for market in self._state.markets.values():
            account = -1
            for place in range(self._number("count of timers")):
                account = self._number("account", account + 1, _MAX_ACCOUNT)
                market.cancel_timers.set(account, high=self._number("time", 1))
                if not place % _PIECE:
                    yield

    def load_unearned(self) -> Iterator[None]:
        """Read the unearned sums of wallets, which end the part."""
        if not self._state.markets:
            return
        account = -1
        for place in range(self._number("count of unearned sums")):
            account = self._number("account", account + 1, _MAX_ACCOUNT)
            if account not in self._state.wallets:
                raise ValueError(f"snapshot: futures: account {account} has an unearned sum without a wallet")
            quotient = self._sum("unearned quotient")
            remainder = self._number("unearned remainder", 0, _UNEARNED_DIVISOR - 1)
            self._state.wallets[account].unearned = quotient * _UNEARNED_DIVISOR + remainder
            if not place % _PIECE:
                yield

    def _number(self, name: str, lowest: int = 0, highest: int = MAX_INT64) -> int:
        number = unpack_amount(self._take(AMOUNT_BYTES))
        if not lowest <= number <= highest:
            raise ValueError(f"snapshot: futures: the {name} {number} is not from {lowest} to {highest}")
        return number

    def _sum(self, name: str) -> int:
        return self._number(name, -_MAX_SUM, _MAX_SUM)

    def _bytes(self) -> bytes:
        return self._take(self._number("count of bytes", 0, _MAX_BYTES))

    def _listed(self, number: int) -> Contract:
        if number not in self._state.markets:
            raise ValueError(f"snapshot: futures: instrument {number} is no contract")
        return self._state.markets[number].contract

    def _contract(self, instruments: InstrumentTable, assets: AssetTable) -> None:
        markets = self._state.markets
        instrument = instruments.get(self._number("contract", max(markets, default=0) + 1))
        pinned_mark = self._number("mark")
        funding_rate = self._number("funding rate", -MAX_FUNDING_RATE, MAX_FUNDING_RATE)
        funding_time = self._number("funding time", 1, _MAX_SUM)
        mark = self._number("mark") if self._state.has_fixed_marks else 0
        is_released = self._state.has_fixed_marks and bool(self._number("release", 0, 1))
        terms, rest = unpack_terms(self._bytes())
        asset = assets.get(terms.asset)
        if instrument is None or asset is None or rest:
            raise ValueError("snapshot: futures: a contract has no instrument or no asset")
        contract = Contract(instrument, asset, terms)
        contract.funding_rate = funding_rate
        contract.funding_time = funding_time
        contract.last_price = self._books.last_price(contract.number)
        contract.has_fixed_marks = self._state.has_fixed_marks
        contract.mark = mark
        contract.is_released = is_released
        contract.set_mark(pinned_mark)
        is_within_bounds = contract.last_price <= contract.highest_price and contract.mark <= contract.highest_mark
        if contract.fault() or not is_within_bounds or self._books.assets(contract.number):
            raise ValueError(f"snapshot: futures: contract {contract.number} has impossible terms or prices")
        for _ in range(self._number("count of fundings", 0, KEPT_FUNDINGS)):
            time = self._number("time")
            rate = self._number("funding rate", -MAX_FUNDING_RATE, MAX_FUNDING_RATE)
            contract.fundings.append(PastFunding(time, rate, self._number("mark")))
        markets[contract.number] = ContractMarket(contract)

    def _wallet(self) -> None:
        previous = next(reversed(self._state.wallets), -1)
        wallet = self._state.keep_wallet(Wallet(self._number("account", previous + 1, _MAX_ACCOUNT)))
        wallet.cross = self._sum("cross wallet")
        wallet.update_time = self._number("time")
        wallet.is_hedged = bool(self._number("position mode", 0, 1))
        wallet.is_exempt = bool(self._number("exemption", 0, 1))
        for _ in range(self._number("count of leverages")):
            contract = self._listed(self._number("contract", max(wallet.leverages, default=0) + 1))
            wallet.leverages[contract.number] = self._number("leverage", 1, MAX_LEVERAGE)
        for _ in range(self._number("count of isolated contracts")):
            wallet.isolated.add(self._listed(self._number("contract", max(wallet.isolated, default=0) + 1)).number)
        for _ in range(self._number("count of positions")):
            self._position(wallet)
        self._own_rates(wallet.account)

    def _own_rates(self, account: int) -> None:
        for number in self._state.markets.keys() & self._books.position_instruments(account):
            kept = self._books.position(account, number)
            assert kept is not None
            if max(kept.maker_fee or 0, kept.taker_fee or 0) > MAX_FEE:
                raise ValueError(f"snapshot: futures: account {account} has a fee rate above {MAX_FEE}")
            self._state.markets[number].contract.set_own_rates(account, kept.maker_fee, kept.taker_fee)

    def _position(self, wallet: Wallet) -> None:
        contract = self._listed(self._number("contract"))
        position = Position(wallet, contract, self._position_side())
        if (contract.number, position.side) <= max(wallet.positions, default=(0, 0)):
            raise ValueError(f"snapshot: futures: the positions of account {wallet.account} are not in rising order")
        # The fund takes over the positions of all accounts.
        most = contract.largest_position * _MAX_ACCOUNT
        self._state.set_lots(self._state.keep_position(position), self._number("position", -most, most))
        position.cost = self._sum("cost")
        position.break_even_cost = self._sum("break-even cost")
        position.realized_profit = self._sum("realised profit")
        position.isolated_wallet = self._sum("isolated wallet")
        position.update_time = self._number("time")

    def _position_side(self) -> int:
        return self._number("position side", PositionSide.BOTH, PositionSide.SHORT)

    def _position_of(self, account: int, instrument: int, side: int) -> Position:
        position = self._state.wallet(account).positions.get((instrument, side))
        if position is None:
            raise ValueError(f"snapshot: futures: account {account} has an order without a position")
        return position

    def _order(self) -> None:
        order_id = self._number("order id", next(reversed(self._state.orders), 0) + 1)
        resting = self._books.order(order_id, 0)
        if resting is None:
            raise ValueError(f"snapshot: futures: order {order_id} is not in the books")
        position = self._position_of(resting.account, resting.instrument, self._position_side())
        flags = self._number("flags", 0, _MAX_FLAGS)
        order = BookOrder(position, resting.side, flags, self._number("linked order id", 0, order_id))
        order.order_id = order_id
        order.cl_ord_id = resting.cl_ord_id
        order.cum = resting.cum_qty
        position.restate(order, resting.price, resting.leaves_qty)
        self._state.orders[order_id] = position.orders[order_id] = order

    def _conditional_order(self) -> None:
        state = self._state
        _, last_order_id, _ = self._books.totals()
        order_id = self._number("order id", next(reversed(state.conditional_orders), 0) + 1, last_order_id)
        position_side = self._position_side()
        flags = self._number("flags", 0, _MAX_FLAGS)
        entry_time = self._number("time")
        best = self._number("best price")
        records = self._bytes()
        text_id = self._bytes().decode("latin-1")
        commands = [*unpack_commands(records)] if len(records) == 2 * COMMAND_BYTES else []
        if len(commands) != 1:
            raise ValueError(f"snapshot: futures: conditional order {order_id} has no command")
        command = commands[0]
        position = self._position_of(command.account, command.instrument, position_side)
        order = ConditionalOrder(order_id, position, command, flags, text_id, entry_time)
        if best:
            order.group = TrailGroup(best)
        is_new = (command.account, command.cl_ord_id) not in state.conditional_names
        if not is_new or self._books.order(order_id, 0) or not _is_well_formed(order):
            raise ValueError(f"snapshot: futures: conditional order {order_id} cannot wait")
        add_conditional(state, order)


def _is_well_formed(order: ConditionalOrder) -> bool:
    command = order.command
    if command.type != CommandType.NEW or command.ord_type not in checks.STOPS or command.invalid:
        return False
    quantity = command.quantity - 1 if order.flags & FuturesFlag.CLOSE_POSITION else command.quantity
    as_sent = replace(command, quantity=quantity, futures=FuturesTerms(order.flags, order.position.side))
    if checks.fault_of_form(as_sent, order.position.contract) or checks.flags_of(as_sent) != order.flags:
        return False
    has_its_text = not order.text_id or FIRST_TEXT <= number_of(order.text_id) == command.cl_ord_id
    follows_a_price = bool(order.best or triggers.activation_price(order))
    return has_its_text and follows_a_price == bool(triggers.attributes_of(order).trail)


# --- invariants ------------------------------------------------------------------------------


def verify(state: State, books: Books) -> Iterator[None]:
    """Raise ValueError unless the state is one that can be between two batches; it yields after each piece of work."""
    if not state.markets:
        return
    shared = state.any_contract().terms
    fund = state.wallet(shared.fund_account)
    _require(fund.is_exempt and not fund.is_hedged, "the insurance fund needs margin, or is in hedge mode")
    money = 0
    net_lots = Counter[int]()
    order_counts = Counter[int]()
    for place, wallet in enumerate(state.wallets.values()):
        money += wallet.total
        for position in wallet.positions.values():
            _verify_position(position)
            money -= position.cost
            net_lots[position.contract.number] += position.lots
            order_counts[position.contract.number] += len(position.orders)
        if not wallet.is_exempt:
            _verify_margin(wallet)
        if not place % _PIECE:
            yield
    _require(money == state.transferred >= 0, f"the wallets have {money}, but {state.transferred} was transferred")
    for number, market in state.markets.items():
        terms = market.contract.terms
        is_like_others = (terms.asset, terms.fund_account) == (shared.asset, shared.fund_account)
        _require(is_like_others, f"contract {number} has its own asset or insurance fund")
        _require(not net_lots[number], f"the positions in contract {number} add up to {net_lots[number]}")
        in_books = sum(orders for side in SIGN for _, _, orders in books.levels(number, side, 0, MAX_INT64))
        _require(in_books == order_counts[number], f"the house and the books have other orders in contract {number}")
        yield


def _verify_position(position: Position) -> None:
    name = f"the position of account {position.wallet.account} in contract {position.contract.number}"
    if position.lots:
        _require(bool(position.contract.last_price), f"{name} has no trade")
        _require(bool(position.contract.mark) or position.wallet.is_exempt, f"{name} has no mark")
        _require(position.is_isolated or not position.isolated_wallet, f"{name} has cross margin and its own wallet")
    else:
        _require(not (position.cost or position.isolated_wallet), f"{name} is flat, but has a cost or a wallet")
    if position.lots or position.orders or position.conditional_orders:
        _require(position.wallet.is_hedged == (position.side != PositionSide.BOTH), f"{name} is of the other mode")
    if position.side != PositionSide.BOTH:
        _require(not position.closable(position.side), f"{name} is on the wrong side")
    for side in SIGN:
        orders = [order for order in position.orders.values() if order.side == side]
        reduce_only = sum(order.leaves for order in orders if order.is_reduce_only)
        _require(reduce_only <= position.closable(side), f"{name} has reduce-only orders that could open")
        are_within_bounds = all(0 < order.price <= position.contract.highest_price for order in orders)
        _require(are_within_bounds, f"{name} has an order beyond the highest price")


def _verify_margin(wallet: Wallet) -> None:
    groups = wallet.margin_groups()
    _require(bool(groups) or wallet.cross >= 0, f"account {wallet.account} has debts and no position")
    for group in groups:
        _require(group.equity() > group.maintenance_margin(), f"account {wallet.account} was not liquidated")


def _require(holds: bool, fault: str) -> None:
    if not holds:
        raise ValueError(f"futures: {fault}")
