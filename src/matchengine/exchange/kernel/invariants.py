"""A walk through all pools: what must be so between any two commands.  For tests."""

from __future__ import annotations

from mypy_extensions import i64

from matchengine.exchange.kernel.codes import AUCTION_ONLY, MAX_POSITION
from matchengine.exchange.kernel.mass_cancel import EVERYONE
from matchengine.exchange.kernel.matching import Matching
from matchengine.exchange.kernel.order_pool import OrderPool
from matchengine.exchange.kernel.price_levels import ABOVE, BESIDE, PriceLevels
from matchengine.exchange.kernel.queues import LAST, Queues


def check_books(books: Matching) -> None:
    """Raise AssertionError, with what is wrong, unless every slot is linked exactly as it should be."""
    # Each slot is in one place: in a queue, or among the free ones.
    orders = books.orders
    require(books.taker == 0, "a taker is under way")
    last_side = 2 * books.instruments + 1
    require(not books.has_errands, "something is left to be done")
    resting = check_levels(books.queues, last_side)
    check_hidden(books, last_side)
    waiting = check_levels(books.stop_queues, last_side)
    check_apart(books)
    check_open(books)
    unseen = check_unseen(books)
    require(unseen == books.unseen_orders, "the number of unseen orders")
    waiting += unseen
    require(waiting == books.outside, "the number of orders outside the book")
    ending = check_levels(books.agenda.queues, 3)
    require(ending + free_orders(books.agenda.entries) == books.agenda.entries.slots - 1, "slots of endings")
    timers = books.timers.agenda
    waiting_accounts = check_levels(timers.queues, 3)
    require(waiting_accounts + free_orders(timers.entries) == timers.entries.slots - 1, "slots of timers")
    trailing = books.trailing
    followed = check_levels(trailing.queues, last_side)
    require(followed + free_orders(trailing.entries) == trailing.entries.slots - 1, "slots of trailing stops")
    check_terms(books, ending)
    require(resting + waiting + free_orders(orders) == orders.slots - 1, "slots of orders")
    require(books.names.index.count == resting + waiting, "the number of orders in the index")
    require(named_orders(books) == resting + waiting, "orders by name and in queues")
    require(numbered_orders(books) == resting + waiting, "orders by id and in queues")
    check_owners(books)


def check_owners(books: Matching) -> None:
    """Raise AssertionError if the orders of account 1, and of those counted with it, are not as many as counted."""
    index = books.names.index
    owned: i64 = 0
    at: i64 = 0
    while at < index.buckets:
        n = i64(index.numbered[at])
        while n != 0:
            owned += 1 if index.is_like(n, 1) else 0
            n = i64(index.next_numbered[n])
        at += 1
    require(index.most_of(1) == owned, "the number of an account's orders")


def check_open(books: Matching) -> None:
    """Raise AssertionError if limited positions count other orders than those that are open."""
    positions, count = books.ledger.positions, books.open_count
    if count.is_running or not books.ledger.counts_open:
        return  # the next batch begins with the count
    counted: list[tuple[int, int]] = []
    slot: i64 = 1
    while slot < positions.pairs.slots:
        counted.append((positions.open(slot, 0), positions.open(slot, 1)))
        positions.forget_open(slot)
        slot += 1
    # Counted anew in place, which changes nothing if the numbers were right.
    count.begin_positions(EVERYONE, 0)
    count.go_on(books.names.index.buckets)
    books.has_errands = False
    slot = 1
    while slot < positions.pairs.slots:
        is_counted = positions.limit(slot, MAX_POSITION) != 0 and books.command.level > 2
        is_same = counted[slot - 1] == (positions.open(slot, 0), positions.open(slot, 1))
        require(not is_counted or is_same, "open quantities")
        slot += 1


def check_apart(books: Matching) -> None:
    """Raise AssertionError if orders could trade and have not."""
    instrument: i64 = 1
    while instrument <= books.instruments:
        bid, ask = i64(books.levels.best[2 * instrument]), i64(books.levels.best[2 * instrument + 1])
        # A book may be crossed while orders are collected.
        is_apart = bid == 0 or ask == 0 or books.levels.key[bid] + books.levels.key[ask] > 0
        require(is_apart or not books.rules.is_continuous(instrument), "a crossed book")
        instrument += 1


def check_unseen(books: Matching) -> i64:
    """The number of unseen orders; each group is linked to the instrument that its orders are in."""
    unseen = books.unseen
    groups: i64 = 0
    instrument: i64 = 1
    while instrument <= books.instruments:
        code: i64 = 0
        group = i64(unseen.first[instrument])
        while group != 0:
            require(i64(unseen.instrument[group]) == instrument, "the instrument of a group")
            require(i64(unseen.code[group]) > code, "the order of groups")
            is_used = unseen.limits.best[2 * group] != 0 or unseen.limits.best[2 * group + 1] != 0
            require(is_used, "a group without orders")
            code = i64(unseen.code[group])
            groups += 1
            group = i64(unseen.next[group])
        instrument += 1
    free = unseen.free
    while free != 0:
        groups += 1
        free = i64(unseen.next[free])
    require(groups == len(unseen.next) - 1, "groups of unseen orders")
    check_found(books)
    return check_levels(unseen.queues, 2 * groups + 1)


def check_found(books: Matching) -> None:
    """Raise AssertionError if another unseen order trades first than the one that was found before."""
    unseen = books.unseen
    side: i64 = 2
    while side <= 2 * books.instruments + 1:
        books.look(side >> 1)
        n, key = unseen.find(side), unseen.key
        unseen.forget(side >> 1)
        require(unseen.find(side) == n and (n == 0 or unseen.key == key), "the unseen order that trades first")
        side += 1


def check_levels(queues: Queues, last_side: i64) -> i64:
    """The number of orders in all queues."""
    levels = queues.levels
    resting: i64 = 0
    used: i64 = 0
    nodes: i64 = 0
    side: i64 = 2
    while side <= last_side:
        level = i64(levels.best[side])
        tree_levels = check_tree(levels, side, i64(levels.root[side]), 0, 63)
        # A tree of n levels has n - 1 inner nodes.
        nodes += tree_levels - 1 if tree_levels > 0 else 0
        if level != 0 and levels.parent(level) == BESIDE:
            # The best level may stand beside the tree.
            tree_levels += 1
        previous: i64 = 0
        side_levels: i64 = 0
        while level != 0:
            require(levels.better(level) == previous, "a level's better link")
            require(levels.side(level) == side, "a level's side")
            require((levels.key[level] < 0) == (side & 1 == 0), "a level's sign")
            require(previous == 0 or levels.key[previous] < levels.key[level], "the order of levels")
            resting += check_queue(queues, level)
            used += 1 if levels.tally(level) != 0 else 0
            side_levels += 1
            previous = level
            level = i64(levels.worse[level])
        require(side_levels == tree_levels, "levels in list and tree")
        used += side_levels
        side += 1
    require(used + free_levels(levels) == levels.slots - 1, "slots of levels")
    require(nodes + free_nodes(levels) == levels.nodes - 1, "slots of inner nodes")
    return resting


def check_hidden(books: Matching, last_side: i64) -> None:
    """Raise AssertionError if the icebergs of a price hide another quantity than was added up."""
    side: i64 = 2
    while side <= last_side:
        level = i64(books.levels.best[side])
        while level != 0:
            total: int = 0
            n = i64(books.levels.first[level])
            while n != 0:
                total += int(books.terms.hidden[i64(books.orders.terms[n])])
                n = books.orders.behind(n)
            low, high = books.hidden.halves.get(level, 0), books.hidden.halves.get(level, 1)
            require(int(high) * 2**32 + int(low) == total, "what is hidden at a price")
            level = i64(books.levels.worse[level])
        side += 1


def check_terms(books: Matching, ending: i64) -> None:
    """Raise AssertionError unless all terms belong to one order, and all endings to one of them."""
    terms = books.terms
    count: i64 = 0
    ends: i64 = 0
    auctions: i64 = 0
    n: i64 = 1
    while n < books.orders.slots:
        t = i64(books.orders.terms[n])
        if t != 0:
            count += 1
            auctions += 1 if i64(terms.self_trade[t]) >= AUCTION_ONLY else 0
            require(terms.hidden[t] == 0 or books.orders.leaves[n] <= terms.display[t], "the shown part of an iceberg")
            partner = i64(terms.partner[t])
            is_joined = partner != 0 and i64(terms.partner[i64(books.orders.terms[partner])]) == n
            require(partner == 0 or is_joined, "partners")
            trail = i64(terms.trail[t])
            require(trail == 0 or books.trailing.entries.order_id[trail] == n, "the order that trails")
            entry = i64(terms.entry[t])
            if entry != 0:
                ends += 1
                require(books.agenda.entries.order_id[entry] == n, "the order that ends")
        n += 1
    require(count == books.special, "the number of orders with terms")
    require(auctions == terms.for_auction, "the number of orders for one auction")
    require(ends == ending, "orders that end, and their entries")
    free: i64 = 0
    t = terms.free
    while t != 0:
        free += 1
        t = i64(terms.entry[t])
    require(count + free == terms.slots - 1, "slots of terms")


def require(holds: bool, what: str) -> None:
    """Raise AssertionError unless ``holds``."""
    if not holds:
        raise AssertionError(what)


def check_queue(queues: Queues, level: i64) -> i64:
    """The number of orders at a level."""
    orders, levels = queues.orders, queues.levels
    count: i64 = 0
    total: int = 0
    before: i64 = 0
    n = i64(levels.first[level])
    require(n != 0, "a level without orders")
    while n != 0:
        require(orders.before(n) == before, "an order's before link")
        require(orders.level(n) == level, "an order's level")
        require(orders.leaves[n] > 0 and orders.cum[n] >= 0 and orders.cl_ord_id[n] != 0, "an order's fields")
        total += int(orders.leaves[n])
        count += 1
        before = n
        n = orders.behind(n)
    tally = levels.tally(level)
    require((tally != 0) == (count > 1), "which levels have a tally")
    if tally != 0:
        require(levels.side(tally) == 0, "a tally's side")
        require(i64(levels.links[4 * tally + LAST]) == before, "a level's last order")
    require(queues.count(level) == count, "a level's number of orders")
    require(queues.whole_total(level) == total, "a level's total")
    return count


def check_tree(levels: PriceLevels, side: i64, ref: i64, above: i64, bit: i64) -> i64:
    """The number of levels below ``ref``, whose bits from ``bit`` upwards are decided."""
    if ref == 0:
        require(above == 0, "an inner node with one child")
        return 0
    if ref < 0:
        require(levels.parent(-ref) == above, "a level's parent")
        if above != 0:
            way = (levels.key[-ref] >> i64(levels.bits[above])) & 1
            require(i64(levels.tree[3 * above + way]) == ref, "a level's way")
        return 1
    require(i64(levels.tree[3 * ref + ABOVE]) == above, "a node's upward link")
    require(i64(levels.bits[ref]) < bit, "the order of bits")
    bit = i64(levels.bits[ref])
    left = i64(levels.tree[3 * ref])
    right = i64(levels.tree[3 * ref + 1])
    return check_tree(levels, side, left, ref, bit) + check_tree(levels, side, right, ref, bit)


def free_orders(orders: OrderPool) -> i64:
    """The number of free slots."""
    count: i64 = 0
    n = orders.free
    while n != 0:
        count += 1
        n = orders.behind(n)
    return count


def free_levels(levels: PriceLevels) -> i64:
    """The number of free slots, which are left as a new level needs them."""
    count: i64 = 0
    n = levels.free
    while n != 0:
        require(levels.first[n] == 0, "an order at a free level")
        require(levels.tally(n) == 0, "a free level's tally")
        require(levels.side(n) == 0, "a free level's side")
        count += 1
        n = i64(levels.worse[n])
    return count


def free_nodes(levels: PriceLevels) -> i64:
    """The number of free slots."""
    count: i64 = 0
    n = levels.free_node
    while n != 0:
        count += 1
        n = i64(levels.tree[3 * n + ABOVE])
    return count


def named_orders(books: Matching) -> i64:
    """The number of orders that are found by name, each in the chain of its hash code."""
    index, orders = books.names.index, books.orders
    count: i64 = 0
    at: i64 = 0
    while at < index.buckets:
        n = i64(index.named[at])
        while n != 0:
            account, cl_ord_id, code = orders.account(n), orders.cl_ord_id[n], index.code(n)
            require(index.bucket(code) == at, "an order's bucket")
            require(code == books.names.code(account, cl_ord_id), "an order's hash")
            require(books.names.find(account, cl_ord_id, code) == n, "a name")
            count += 1
            n = index.next_named(n)
        at += 1
    return count


def numbered_orders(books: Matching) -> i64:
    """The number of orders that are found by id."""
    index = books.names.index
    count: i64 = 0
    at: i64 = 0
    while at < index.buckets:
        n = i64(index.numbered[at])
        while n != 0:
            require(books.names.find_id(books.orders.order_id[n]) == n, "an order id")
            count += 1
            n = i64(index.next_numbered[n])
        at += 1
    return count
