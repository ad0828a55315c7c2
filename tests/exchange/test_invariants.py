"""``Kernel.check`` notices every kind of damage, so that the tests which call it can rely on it."""

from __future__ import annotations

import pytest
from exchange_tools import BUY, SELL, cancel, listed, new, run
from kernel_builds import BUILDS

#: Positions in the records of an inner node, a level, a tally and an order.
ABOVE = 2
BETTER, SIDE, PARENT, TALLY = 0, 1, 2, 3
LAST, COUNT, CARRY = 0, 2, 3
LEVEL, BEFORE = 1, 0


def _engine(build):
    """Orders 1 to 3, 5 to 9 and 11 are offered, 10 is wanted; slots 4 and 12, a level and an inner node are free.

    Level 8 (price 99) has order 11; level 3 (100) has 3, 6 and 9; level 1 (101) has 1 and 7; level 2 (102) has 2, 5 and
    8; level 7 is the bid at 50.  Slots 4 to 6 are the tallies of levels 1 to 3.  Inner node 1 is the root of the offers
    and has node 2 (levels 3 and 1) and level 2 below it.  Level 8 stands beside the tree.
    """
    engine = listed(build())
    offers = [new(name, SELL, 5, 100 + name % 3) for name in range(1, 10)]
    run(engine, *offers, new(20, BUY, 5, 50), new(21, SELL, 5, 99), new(22, SELL, 5, 200), cancel(4), cancel(22))
    return engine


def _set(*path, at, to):
    """Damage that writes one number of an array."""

    def change(books):
        array = books
        for name in path:
            array = getattr(array, name)
        array[at] = to

    return change


def _namesakes(books):
    books.names.rename(2, 1, books.names.code(1, 1))


def _same_ids(books):
    index = books.names.index
    index.remove(2)
    books.orders.order_id[2] = 1
    index.add(2, books.names.code(1, 2))


def _lose_name(books):
    index = books.names.index
    index.named[index.bucket(index.code(1))] = 0


def _lose_id(books):
    index = books.names.index
    index.numbered[index.bucket(1)] = 0


def _swap_children(books):
    tree = books.levels.tree
    tree[6], tree[7] = tree[7], tree[6]


def _flip_hash(bit):
    """Only the lowest bits choose the bucket."""

    def change(books):
        books.names.index.entries[2] ^= bit

    return change


def _count_one_more(books):
    books.names.index.count += 1


DAMAGE = [
    ("a taker is under way", lambda books: setattr(books, "taker", 1)),
    ("a level's better link", _set("levels", "links", at=4 + BETTER, to=2)),
    ("a level's side", _set("levels", "links", at=12 + SIDE, to=2)),
    ("a level's sign", _set("levels", "key", at=7, to=50)),
    ("the order of levels", _set("levels", "key", at=3, to=104)),
    ("levels in list and tree", _set("levels", "worse", at=1, to=0)),
    ("levels in list and tree", _set("levels", "links", at=32 + PARENT, to=0)),
    ("a crossed book", _set("levels", "key", at=7, to=-100)),
    ("slots of orders", lambda books: setattr(books.orders, "free", 0)),
    ("slots of levels", lambda books: setattr(books.levels, "free", 0)),
    ("slots of inner nodes", lambda books: setattr(books.levels, "free_node", 0)),
    ("a level without orders", _set("levels", "first", at=3, to=0)),
    ("an order's before link", _set("orders", "links", at=12 + BEFORE, to=9)),
    ("an order's level", _set("orders", "places", at=12 + LEVEL, to=1)),
    ("an order's fields", _set("orders", "leaves", at=6, to=0)),
    ("an order's fields", _set("orders", "cum", at=6, to=-1)),
    ("an order's fields", _set("orders", "cl_ord_id", at=6, to=0)),
    ("which levels have a tally", _set("levels", "links", at=12 + TALLY, to=0)),
    ("which levels have a tally", _set("levels", "links", at=32 + TALLY, to=6)),
    ("a tally's side", _set("levels", "links", at=24 + SIDE, to=3)),
    ("a level's last order", _set("levels", "links", at=24 + LAST, to=6)),
    ("a level's number of orders", _set("levels", "links", at=24 + COUNT, to=2)),
    ("a level's total", _set("levels", "key", at=6, to=14)),
    ("a level's total", _set("levels", "links", at=24 + CARRY, to=1)),
    ("what is hidden at a price", lambda books: books.hidden.change(3, 0, 1)),
    ("an inner node with one child", _set("levels", "tree", at=3 + 1, to=0)),
    ("a level's parent", _set("levels", "links", at=4 + PARENT, to=0)),
    ("a level's way", _swap_children),
    ("a node's upward link", _set("levels", "tree", at=6 + ABOVE, to=0)),
    ("the order of bits", _set("levels", "bits", at=2, to=1)),
    ("an order at a free level", _set("levels", "first", at=9, to=1)),
    ("a free level's tally", _set("levels", "links", at=36 + TALLY, to=1)),
    ("a free level's side", _set("levels", "links", at=36 + SIDE, to=3)),
    ("an order's bucket", _flip_hash(1)),
    ("an order's hash", _flip_hash(1 << 29)),
    ("a name", _namesakes),
    ("an order id", _same_ids),
    ("the number of orders in the index", _count_one_more),
    ("orders by name and in queues", _lose_name),
    ("orders by id and in queues", _lose_id),
    ("the number of an account's orders", _set("names", "index", "owners", at=1, to=2)),
]


@pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)
def test_a_check_notices_what_is_wrong(build):
    _engine(build).check()
    for what, damage in DAMAGE:
        engine = _engine(build)
        damage(engine._kernel._books)
        with pytest.raises(AssertionError) as found:
            engine.check()
        assert str(found.value) == what
