# Queues that are sorted by a key: the price levels of a book, and likewise stop prices and times.
#
# The levels of a ladder are a sorted list, and a crit-bit tree (D. J. Bernstein, "Crit-bit trees") finds the place of
# any key.  A fork of the tree tests one bit, and all keys below it agree in the bits above.  It needs no balancing, is
# at most 63 deep, and a level leaves it without a search.
#
# Rules of this file.  All keys of a ladder have one sign.  A level goes with the last member of its queue.  Links are
# written into row 0 as into any other, which saves branches, and are never read there.

from libc.stdint cimport int32_t, int64_t, uint32_t, uint64_t

from matchengine.exchange.kernel.pool cimport Pool, free_row, row_at, take_row
from matchengine.exchange.kernel.records cimport uint128_t

cdef extern from *:
    int count_leading_zeros "__builtin_clzll" (uint64_t)

# A branch of the tree: the slot of a fork, or the negated slot of a level.
ctypedef int32_t Branch

cdef struct Ladder:
    # The level with the lowest key.
    uint32_t best
    Branch root

cdef struct Level:
    uint32_t better, worse, fork
    uint32_t first, last, count
    int64_t key
    # Of a queue of orders: what they display, and all that they have open.
    uint128_t shown, leaves

cdef struct Fork:
    uint32_t above, bit
    Branch below[2]

cdef struct Ladders:
    Pool levels, forks

# How the row of a member begins.  ``level`` is 0 while it stands in no queue.
cdef struct Place:
    uint32_t level, before, behind


cdef inline Level* level_at(const Ladders* ladders, uint32_t slot) noexcept:
    return <Level*> ladders.levels.rows + slot


cdef inline Level* best_of(const Ladders* ladders, const Ladder* ladder) noexcept:
    """The best level; for an empty ladder row 0, whose key and first member are 0."""
    return level_at(ladders, ladder.best)


cdef inline Level* worst_of(const Ladders* ladders, const Ladder* ladder) noexcept:
    return level_at(ladders, _outermost(ladders, ladder.root, 1))


cdef inline uint32_t find_level(const Ladders* ladders, const Ladder* ladder, int64_t key) noexcept:
    cdef uint32_t slot = _nearest(ladders, ladder, key)
    return slot if level_at(ladders, slot).key == key else 0


# --- queues ----------------------------------------------------------------------------------

cdef inline Level* enqueue(Ladders* ladders, Ladder* ladder, int64_t key, Pool* members, uint32_t slot) noexcept:
    """Put a member behind all others with its key."""
    cdef uint32_t found = _nearest(ladders, ladder, key)
    cdef Level* level = level_at(ladders, found)
    if level.key == key:
        _place(members, level.last).behind = slot
    else:
        found = _add_level(ladders, ladder, key, found)
        level = level_at(ladders, found)
        level.first = slot
    _place(members, slot)[0] = Place(found, level.last, 0)
    level.last = slot
    level.count += 1
    return level


cdef inline void dequeue(Ladders* ladders, Ladder* ladder, Pool* members, uint32_t slot) noexcept:
    """Take a member out, wherever it stands."""
    cdef Place* place = _place(members, slot)
    cdef Level* level = level_at(ladders, place.level)
    level.count -= 1
    if level.count:
        (&_place(members, place.before).behind if place.before else &level.first)[0] = place.behind
        (&_place(members, place.behind).before if place.behind else &level.last)[0] = place.before
    else:
        _drop_level(ladders, ladder, place.level)
    place.level = 0


cdef inline uint32_t next_member(const Ladders* ladders, const Place* place) noexcept:
    """The member behind this one, also at the next level; or 0."""
    return place.behind or level_at(ladders, level_at(ladders, place.level).worse).first


cdef inline Place* _place(Pool* members, uint32_t slot) noexcept:
    return <Place*> row_at(members, slot)


# --- the tree --------------------------------------------------------------------------------

cdef inline Fork* _fork(const Ladders* ladders, uint32_t slot) noexcept:
    return <Fork*> ladders.forks.rows + slot


cdef inline uint32_t _nearest(const Ladders* ladders, const Ladder* ladder, int64_t key) noexcept:
    """A level whose key has as many leading bits in common with ``key`` as any, or 0."""
    if key <= best_of(ladders, ladder).key:
        return ladder.best
    cdef Branch branch = ladder.root
    while branch > 0:
        branch = _fork(ladders, branch).below[key >> _fork(ladders, branch).bit & 1]
    return -branch


cdef inline uint32_t _add_level(Ladders* ladders, Ladder* ladder, int64_t key, uint32_t nearest) noexcept:
    cdef uint32_t slot = take_row(&ladders.levels), better = 0, worse = 0
    cdef Level* level = level_at(ladders, slot)
    level.key = key
    level.last = level.count = level.fork = 0
    level.shown = level.leaves = 0
    if not nearest:
        ladder.root = -<Branch> slot
    elif key > level_at(ladders, nearest).key:
        better = _outermost(ladders, _add_fork(ladders, ladder, slot, nearest), 1)
        worse = level_at(ladders, better).worse
    else:
        worse = _outermost(ladders, _add_fork(ladders, ladder, slot, nearest), 0)
        better = level_at(ladders, worse).better
    level.better, level.worse = better, worse
    _join(ladders, ladder, better, slot)
    level_at(ladders, worse).better = slot
    return slot


cdef inline void _drop_level(Ladders* ladders, Ladder* ladder, uint32_t slot) noexcept:
    cdef Level* level = level_at(ladders, slot)
    cdef Fork* fork = _fork(ladders, level.fork)
    _join(ladders, ladder, level.better, level.worse)
    level_at(ladders, level.worse).better = level.better
    if level.fork:
        # The fork goes with the level, and its other branch takes its place.
        _hang(ladders, ladder, fork.above, level.key, fork.below[0] + fork.below[1] + <Branch> slot)
        free_row(&ladders.forks, level.fork)
    else:
        ladder.root = 0
    free_row(&ladders.levels, slot)


cdef inline void _join(Ladders* ladders, Ladder* ladder, uint32_t better, uint32_t worse) noexcept:
    (&level_at(ladders, better).worse if better else &ladder.best)[0] = worse


cdef inline Branch _add_fork(Ladders* ladders, Ladder* ladder, uint32_t slot, uint32_t nearest) noexcept:
    """Put a level into the tree; returns the branch beside it, whose levels are all better or all worse."""
    cdef int64_t key = level_at(ladders, slot).key
    cdef uint32_t bit = 63 - count_leading_zeros(key ^ level_at(ladders, nearest).key)
    cdef uint32_t above = level_at(ladders, nearest).fork, added = take_row(&ladders.forks)
    cdef Branch beside = -<Branch> nearest
    while above and _fork(ladders, above).bit < bit:
        beside, above = above, _fork(ladders, above).above
    _fork(ladders, added).bit = bit
    _hang(ladders, ladder, above, key, added)
    _hang(ladders, ladder, added, key, -<Branch> slot)
    _hang(ladders, ladder, added, ~key, beside)
    return beside


cdef inline void _hang(Ladders* ladders, Ladder* ladder, uint32_t above, int64_t key, Branch branch) noexcept:
    """Put a branch below a fork, on the side of ``key``; below 0 it is the root."""
    cdef Fork* fork = _fork(ladders, above)
    (&fork.below[key >> fork.bit & 1] if above else &ladder.root)[0] = branch
    (&_fork(ladders, branch).above if branch > 0 else &level_at(ladders, -branch).fork)[0] = above


cdef inline uint32_t _outermost(const Ladders* ladders, Branch branch, int way) noexcept:
    """The best (0) or the worst (1) level of a branch."""
    while branch > 0:
        branch = _fork(ladders, branch).below[way]
    return -branch
