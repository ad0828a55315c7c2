"""Price levels and their queues, as in price_levels.py and queues.py.  The pools do not grow here."""

from libc.stdint cimport INT64_MAX, int32_t as i32, int64_t as i64, uint8_t as u8

from matchengine.exchange.kernel.fast_state cimport OrderPool, PriceLevels
from matchengine.exchange.kernel.order_pool cimport BEFORE, BEHIND, LEVEL
from matchengine.exchange.kernel.price_levels cimport ABOVE, BESIDE, BETTER, PARENT, RECENT, SIDE, TALLY
from matchengine.exchange.kernel.queues cimport CARRY, COUNT, LAST

cdef extern from *:
    int leading_zeros "__builtin_clzll" (unsigned long long)


# --- queues ----------------------------------------------------------------------------------

cdef inline bint join_queue(PriceLevels* levels, OrderPool* orders, i64 level, i64 n) noexcept:
    """Put order ``n`` behind all others at a level; False, and no change, if there is no free slot for its tally."""
    cdef i64 tally = levels.links[4 * level + TALLY]
    cdef i64 last = 0
    if tally == 0 and levels.first[level] == 0:
        levels.first[level] = <i32>n
    else:
        if tally == 0:
            tally = make_tally(levels, orders, level)
            if tally == 0:
                return False
        last = levels.links[4 * tally + LAST]
        levels.links[4 * tally + LAST] = <i32>n
        levels.links[4 * tally + COUNT] += 1
        add_to_total(levels, tally, orders.leaves[n], 1)
        orders.links[2 * last + BEHIND] = <i32>n
    orders.places[2 * n + LEVEL] = <i32>level
    orders.links[2 * n + BEFORE] = <i32>last
    orders.links[2 * n + BEHIND] = 0
    return True


cdef inline i64 make_tally(PriceLevels* levels, OrderPool* orders, i64 level) noexcept:
    """A tally for a level with one order; 0 if there is no free slot."""
    cdef i64 tally = levels.free
    if tally != 0:
        levels.free = levels.worse[tally]
        levels.key[tally] = orders.leaves[levels.first[level]]
        levels.links[4 * tally + LAST] = levels.first[level]
        levels.links[4 * tally + COUNT] = 1
        levels.links[4 * level + TALLY] = <i32>tally
    return tally


cdef inline void leave_queue(PriceLevels* levels, OrderPool* orders, i64 level, i64 n) noexcept:
    """Take order ``n`` out of its level, which goes with its last order."""
    cdef i64 tally = levels.links[4 * level + TALLY]
    if tally == 0:
        drop(levels, level)
        return
    cdef i64 before = orders.links[2 * n + BEFORE]
    cdef i64 behind = orders.links[2 * n + BEHIND]
    cdef i64 other = before | behind
    if levels.links[4 * tally + COUNT] == 2:
        levels.first[level] = <i32>other
        orders.links[2 * other + BEFORE] = 0
        orders.links[2 * other + BEHIND] = 0
        levels.links[4 * tally + CARRY] = 0
        levels.links[4 * level + TALLY] = 0
        give_back(levels, tally)
        return
    cdef i32* forward = &orders.links[2 * before + BEHIND] if before != 0 else &levels.first[level]
    cdef i32* backward = &orders.links[2 * behind + BEFORE] if behind != 0 else &levels.links[4 * tally + LAST]
    forward[0] = <i32>behind
    backward[0] = <i32>before
    levels.links[4 * tally + COUNT] -= 1
    add_to_total(levels, tally, -orders.leaves[n], -1)


cdef inline void shrink(PriceLevels* levels, i64 level, i64 quantity) noexcept:
    cdef i64 tally = levels.links[4 * level + TALLY]
    if tally != 0:
        add_to_total(levels, tally, -quantity, -1)


cdef inline void add_to_total(PriceLevels* levels, i64 tally, i64 quantity, i32 sign) noexcept:
    # Sums wrap around, so one that is too large is below 0 as well.
    cdef i64 total = levels.key[tally] + quantity
    if total < 0:
        total &= INT64_MAX
        levels.links[4 * tally + CARRY] += sign
    levels.key[tally] = total


# --- finding, making and dropping levels -----------------------------------------------------

cdef inline i64 meeting(PriceLevels* levels, i64 side, i64 limit) noexcept:
    """The best level of ``side`` if a taker with key ``limit`` meets it, or 0."""
    cdef i64 level = levels.best[side]
    return level if levels.key[level] + limit <= 0 else 0


cdef inline i64 level_at(PriceLevels* levels, i64 side, i64 key) noexcept:
    """The level with this key, made if there is none; 0, and no change, if a pool would have to grow for it."""
    cdef i64 best = levels.best[side]
    if best == 0 or key < levels.key[best]:
        return make_best(levels, side, key, best)
    if key == levels.key[best]:
        return best
    cdef i32* recent = &levels.recent[(key + 61 * side) & (RECENT - 1)]
    cdef i64 level = recent[0]
    if levels.key[level] == key and levels.links[4 * level + SIDE] == side:
        return level
    level = nearest_to(levels, side, key)
    if levels.key[level] != key:
        level = make(levels, side, key, level)
    recent[0] = <i32>level
    return level


cdef inline void drop(PriceLevels* levels, i64 level) noexcept:
    cdef i64 side = levels.links[4 * level + SIDE]
    cdef i64 better = levels.links[4 * level + BETTER]
    cdef i64 worse = levels.worse[level]
    cdef i32* forward = &levels.worse[better] if better != 0 else &levels.best[side]
    forward[0] = <i32>worse
    levels.links[4 * worse + BETTER] = <i32>better
    cdef i64 node = levels.links[4 * level + PARENT]
    cdef i64 sibling, above
    if node == 0:
        levels.root[side] = 0
    elif node != BESIDE:
        sibling = <i64>levels.tree[3 * node] + levels.tree[3 * node + 1] + level
        above = levels.tree[3 * node + ABOVE]
        set_above(levels, sibling, above)
        replace_child(levels, side, above, node, sibling)
        levels.tree[3 * node + ABOVE] = <i32>levels.free_node
        levels.free_node = node
    levels.links[4 * level + SIDE] = 0
    levels.first[level] = 0
    give_back(levels, level)


cdef inline void give_back(PriceLevels* levels, i64 slot) noexcept:
    levels.worse[slot] = <i32>levels.free
    levels.free = slot


cdef inline i64 nearest_to(PriceLevels* levels, i64 side, i64 key) noexcept:
    cdef i64 ref = levels.root[side]
    while ref > 0:
        ref = levels.tree[3 * ref + ((key >> levels.bits[ref]) & 1)]
    return -ref


cdef inline i64 make_best(PriceLevels* levels, i64 side, i64 key, i64 second) noexcept:
    if levels.free == 0:
        return 0
    if second != 0 and levels.links[4 * second + PARENT] == BESIDE:
        if levels.free_node == 0 and levels.worse[second] != 0:
            return 0
        enter(levels, side, second, levels.worse[second])
    cdef i64 level = take(levels, side, key, 0, second)
    levels.links[4 * level + PARENT] = BESIDE
    levels.best[side] = <i32>level
    return level


cdef inline i64 make(PriceLevels* levels, i64 side, i64 key, i64 nearest) noexcept:
    if levels.free == 0 or (levels.free_node == 0 and nearest != 0):
        return 0
    cdef i64 level = levels.free
    levels.key[level] = key
    cdef i64 ref = enter(levels, side, level, nearest)
    cdef i64 better = levels.best[side]
    cdef i64 way = key > levels.key[nearest]
    if nearest != 0:
        while ref > 0:
            ref = levels.tree[3 * ref + way]
        better = -ref if way else levels.links[4 * -ref + BETTER]
    take(levels, side, key, better, levels.worse[better])
    levels.worse[better] = <i32>level
    return level


cdef inline i64 take(PriceLevels* levels, i64 side, i64 key, i64 better, i64 worse) noexcept:
    """The first free level, now in front of ``worse``; the caller links ``better`` to it."""
    cdef i64 level = levels.free
    levels.free = levels.worse[level]
    levels.key[level] = key
    levels.worse[level] = <i32>worse
    levels.links[4 * level + SIDE] = <i32>side
    levels.links[4 * level + BETTER] = <i32>better
    levels.links[4 * worse + BETTER] = <i32>level
    return level


cdef inline i64 enter(PriceLevels* levels, i64 side, i64 level, i64 nearest) noexcept:
    """Put a level into the tree; returns its sibling there.  Unless ``nearest`` is 0, a node must be free."""
    if nearest == 0:
        levels.root[side] = <i32>-level
        levels.links[4 * level + PARENT] = 0
        return 0
    cdef i64 node = levels.free_node
    levels.free_node = levels.tree[3 * node + ABOVE]
    cdef i64 bit = 63 - leading_zeros(levels.key[level] ^ levels.key[nearest])
    cdef i64 ref = -nearest
    cdef i64 above = levels.links[4 * nearest + PARENT]
    while above != 0 and levels.bits[above] <= bit:
        ref = above
        above = levels.tree[3 * above + ABOVE]
    replace_child(levels, side, above, ref, node)
    set_above(levels, ref, node)
    cdef i64 way = levels.key[level] > levels.key[nearest]
    levels.tree[3 * node + way] = <i32>-level
    levels.tree[3 * node + 1 - way] = <i32>ref
    levels.bits[node] = <u8>bit
    levels.tree[3 * node + ABOVE] = <i32>above
    levels.links[4 * level + PARENT] = <i32>node
    return ref


cdef inline void replace_child(PriceLevels* levels, i64 side, i64 node, i64 old, i64 other) noexcept:
    """Put one reference in the place of another below an inner node or, for node 0, at the root of the side."""
    if node != 0:
        levels.tree[3 * node + (levels.tree[3 * node] != old)] = <i32>other
    else:
        levels.root[side] = <i32>other


cdef inline void set_above(PriceLevels* levels, i64 ref, i64 node) noexcept:
    cdef i32* place = &levels.tree[3 * ref + ABOVE] if ref > 0 else &levels.links[4 * -ref + PARENT]
    place[0] = <i32>node
