"""Price levels: for each side of each book a sorted list, and a tree that finds the place of any price.

The tree is a crit-bit tree (D. J. Bernstein, "Crit-bit trees"): an inner node tests one bit of the key, and all
keys below it agree in the bits above.  The keys of one side have one sign, so all 63 bits below it sort them.  The
tree needs no balancing, is at most 63 deep and about as deep as the logarithm of the number of levels.  With links
upwards a level leaves it in a few steps, however many there are.

Most levels are made as the best one of their side, and are gone before a better one comes.  So a new best level stands
beside the tree, and enters it, without a search, only when a better one is made.
"""

from __future__ import annotations

from typing import Final, final

from librt.vecs import append, vec
from mypy_extensions import i32, i64, u8

from matchengine.exchange.kernel.long_arrays import add_i32, add_i64, add_u8, spare_slots

#: Where the fields of a level are: ``links[4 * level + BETTER]``.  For TALLY see queues.py.
BETTER: Final = 0
SIDE: Final = 1
PARENT: Final = 2
TALLY: Final = 3
#: Where an inner node has the node above it: ``tree[3 * node + ABOVE]``.  Its two children come before that.
ABOVE: Final = 2
#: The PARENT of a best level that stands beside the tree.
BESIDE: Final = -1

#: A power of two.
RECENT: Final = 1024


@final
class PriceLevels:
    """The pool of levels, the pool of inner nodes, and where each side begins.

    In the tree, a positive reference is an inner node and a negative one a level.
    Slots that are free are linked through ``worse``, nodes through the one above.
    In a free slot, ``first``, SIDE and TALLY are 0.
    Slot 0 stands for no level: links may be written there, but are never read.
    """

    def __init__(self) -> None:
        # levels
        #: The price, and for bids its negative: on both sides, the best level has the lowest key.
        self.key: vec[i64] = vec[i64]([0])
        #: The oldest order, and the next worse level.
        self.first: vec[i32] = vec[i32]([0])
        self.worse: vec[i32] = vec[i32]([0])
        self.links: vec[i32] = vec[i32]([0, 0, 0, 0])
        self.slots: i64 = 1
        self.free: i64 = 0
        # inner nodes
        self.tree: vec[i32] = vec[i32]([0, 0, 0])
        #: The number of the bit that a node tests.
        self.bits: vec[u8] = vec[u8]([0])
        self.nodes: i64 = 1
        self.free_node: i64 = 0
        # sides; an instrument has two, and no instrument has the number 0
        self.root: vec[i32] = vec[i32]([0, 0])
        self.best: vec[i32] = vec[i32]([0, 0])
        #: Levels that :meth:`at` has found, by the lowest bits of key and side.  It need not search for them again.
        self.recent: vec[i32] = vec[i32]([0] * RECENT)

    def open_book(self) -> None:
        """Make the two sides of one more instrument."""
        self.root = append(append(self.root, 0), 0)
        self.best = append(append(self.best, 0), 0)

    # --- fields of a level -------------------------------------------------------------------
    # The compiler counts no reference to an array that is read at a local variable, so the position is computed first.

    def side(self, level: i64) -> i64:
        """The side index."""
        at = 4 * level + SIDE
        return i64(self.links[at])

    def better(self, level: i64) -> i64:
        """The next better level, or 0."""
        at = 4 * level + BETTER
        return i64(self.links[at])

    def parent(self, level: i64) -> i64:
        """The inner node above the level, or 0."""
        at = 4 * level + PARENT
        return i64(self.links[at])

    def tally(self, level: i64) -> i64:
        """The slot that counts the level's orders; 0 if it has only one."""
        at = 4 * level + TALLY
        return i64(self.links[at])

    def best_price(self, side: i64) -> i64:
        """The price of the best level of a side, or 0."""
        level = i64(self.best[side])
        key = self.key[level]
        return 0 if level == 0 else -key if key < 0 else key

    def meeting(self, side: i64, limit: i64) -> i64:
        """The best level of ``side`` if a taker with key ``limit`` meets it, or 0."""
        level = i64(self.best[side])
        if level != 0 and self.key[level] + limit > 0:
            return 0
        return level

    # --- finding, making and dropping levels -------------------------------------------------

    def find(self, side: i64, key: i64) -> i64:
        """The level with this key, or 0."""
        level = i64(self.best[side])
        # Most of the levels that are looked for are the best ones.
        if level == 0 or self.key[level] == key:
            return level
        level = self._nearest(side, key)
        return level if self.key[level] == key else 0

    def at(self, side: i64, key: i64) -> i64:
        """The level with this key; made if there is none, and then it has no first order."""
        best = i64(self.best[side])
        if best == 0 or key < self.key[best]:
            return self._make_best(side, key, best)
        if key == self.key[best]:
            return best
        at = (key + 61 * side) & (RECENT - 1)
        level = i64(self.recent[at])
        if self.key[level] == key and self.side(level) == side:
            return level
        level = self._nearest(side, key)
        if self.key[level] != key:
            level = self._make(side, key, level)
        self.recent[at] = i32(level)
        return level

    def drop(self, level: i64) -> None:
        """Take a level out of its side.  Its orders are gone, and so is its tally."""
        links, worse_links = self.links, self.worse
        side, better, worse = i64(links[4 * level + SIDE]), links[4 * level + BETTER], worse_links[level]
        if better != 0:
            worse_links[i64(better)] = worse
        else:
            self.best[side] = worse
        links[4 * i64(worse) + BETTER] = better
        node = i64(links[4 * level + PARENT])
        if node == 0:
            self.root[side] = 0
        elif node != BESIDE:
            # The node above the level goes with it, and the other child takes its place.  One child is -level.
            tree = self.tree
            sibling = i64(tree[3 * node]) + i64(tree[3 * node + 1]) + level
            above = i64(tree[3 * node + ABOVE])
            set_above(links, tree, sibling, above)
            if above != 0:
                replace_child(tree, above, node, sibling)
            else:
                self.root[side] = i32(sibling)
            tree[3 * node + ABOVE] = i32(self.free_node)
            self.free_node = node
        # Without a side it is not found as a recent level.
        links[4 * level + SIDE] = 0
        self.first[level] = 0
        self.give_back(level)

    def _nearest(self, side: i64, key: i64) -> i64:
        """A level of the tree whose key has as many leading bits in common with ``key`` as any, or 0."""
        ref = i64(self.root[side])
        tree, bits = self.tree, self.bits
        while ref > 0:
            ref = i64(tree[3 * ref + ((key >> i64(bits[ref])) & 1)])
        return -ref

    def _make_best(self, side: i64, key: i64, second: i64) -> i64:
        """Make a level that is better than the best one, ``second``, or the first one."""
        if second != 0 and self.parent(second) == BESIDE:
            # It is the best one no longer, so it belongs into the tree.
            self._enter(side, second, i64(self.worse[second]))
        level = self.take(key)
        links = self.links
        links[4 * level + BETTER] = 0
        links[4 * level + SIDE] = i32(side)
        links[4 * level + PARENT] = BESIDE
        links[4 * second + BETTER] = i32(level)
        self.worse[level] = i32(second)
        self.best[side] = i32(level)
        return level

    def _make(self, side: i64, key: i64, nearest: i64) -> i64:
        """Make a level that is not the best; ``nearest`` is that of :meth:`_enter`."""
        level = self.take(key)
        sibling = self._enter(side, level, nearest)
        links, worse_links = self.links, self.worse
        # The tree is empty, so the best level, which stands beside it, is the only other one.
        if nearest == 0:
            better = i64(self.best[side])
        elif key > self.key[nearest]:
            better = outermost(self.tree, sibling, 1)
        else:
            better = i64(links[4 * outermost(self.tree, sibling, 0) + BETTER])
        worse = i64(worse_links[better])
        links[4 * level + SIDE] = i32(side)
        links[4 * level + BETTER] = i32(better)
        links[4 * worse + BETTER] = i32(level)
        worse_links[level] = i32(worse)
        worse_links[better] = i32(level)
        return level

    def _enter(self, side: i64, level: i64, nearest: i64) -> i64:
        """Put a level into the tree; returns its sibling there, below which all levels are better or all are worse.

        ``nearest`` is a level of the tree that has as many leading bits in common with its key as any, or 0.
        """
        links = self.links
        if nearest == 0:
            self.root[side] = i32(-level)
            links[4 * level + PARENT] = 0
            return 0
        node = self._take_node()
        tree, bits = self.tree, self.bits
        key, other = self.key[level], self.key[nearest]
        difference = key ^ other
        # The new node comes above those on the way up that test lower bits.
        ref = -nearest
        above = i64(links[4 * nearest + PARENT])
        while above != 0 and difference >> i64(bits[above]) != 0:
            ref = above
            above = i64(tree[3 * above + ABOVE])
        if above != 0:
            replace_child(tree, above, ref, node)
        else:
            self.root[side] = i32(node)
        set_above(links, tree, ref, node)
        way: i64 = 1 if key > other else 0
        tree[3 * node + way] = i32(-level)
        tree[3 * node + 1 - way] = i32(ref)
        bits[node] = u8(top_bit(difference))
        tree[3 * node + ABOVE] = i32(above)
        links[4 * level + PARENT] = i32(node)
        return ref

    # --- pools -------------------------------------------------------------------------------

    def make_room(self) -> None:
        """Add some free levels and some free nodes where there is none, for the fast path."""
        count = spare_slots(self.slots) if self.free == 0 else 0
        while count > 0:
            self.give_back(self._add_slot())
            count -= 1
        count = spare_slots(self.nodes) if self.free_node == 0 else 0
        while count > 0:
            node = self._add_node()
            self.tree[3 * node + ABOVE] = i32(self.free_node)
            self.free_node = node
            count -= 1

    def take(self, key: i64) -> i64:
        """A free slot, now with this key; BETTER and PARENT are left over."""
        level = self.free
        if level != 0:
            self.free = i64(self.worse[level])
        else:
            level = self._add_slot()
        self.key[level] = key
        return level

    def give_back(self, slot: i64) -> None:
        """Make a slot free."""
        self.worse[slot] = i32(self.free)
        self.free = slot

    def _add_slot(self) -> i64:
        self.key = add_i64(self.key, 0)
        self.first = add_i32(self.first, 0)
        self.worse = add_i32(self.worse, 0)
        self.links = add_i32(add_i32(add_i32(add_i32(self.links, 0), 0), 0), 0)
        level = self.slots
        self.slots = level + 1
        return level

    def _take_node(self) -> i64:
        """An inner node, whose numbers are left over."""
        node = self.free_node
        if node != 0:
            self.free_node = i64(self.tree[3 * node + ABOVE])
            return node
        return self._add_node()

    def _add_node(self) -> i64:
        self.tree = add_i32(add_i32(add_i32(self.tree, 0), 0), 0)
        self.bits = add_u8(self.bits, 0)
        node = self.nodes
        self.nodes = node + 1
        return node


# Functions get arrays as arguments, because the compiler counts references to an array that is an attribute.


def replace_child(tree: vec[i32], node: i64, old: i64, new: i64) -> None:
    """Put one reference in the place of another below an inner node."""
    side: i64 = 0 if i64(tree[3 * node]) == old else 1
    tree[3 * node + side] = i32(new)


def set_above(links: vec[i32], tree: vec[i32], ref: i64, node: i64) -> None:
    """Note the node that stands above a level or an inner node."""
    if ref > 0:
        tree[3 * ref + ABOVE] = i32(node)
    else:
        links[4 * -ref + PARENT] = i32(node)


def outermost(tree: vec[i32], ref: i64, way: i64) -> i64:
    """The best (way 0) or the worst (way 1) level below a reference."""
    while ref > 0:
        ref = i64(tree[3 * ref + way])
    return -ref


def top_bit(number: i64) -> i64:
    """The position of the highest bit that is set in a number above 0."""
    # A number below 2^62 needs no object to become an int.
    below_2_62: int = number >> 1
    return i64(below_2_62.bit_length())
