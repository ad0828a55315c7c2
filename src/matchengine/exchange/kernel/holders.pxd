# Finds a page of the accounts that own an asset.
#
# No order by account is kept, which every new balance would pay for.  One pass collects the numbers of the holders, and
# only those of the page are sorted and become Python's values.

from cpython.mem cimport PyMem_Free
from libc.stdint cimport UINT32_MAX, uint32_t

from matchengine.exchange.kernel.pool cimport resized
from matchengine.exchange.kernel.state cimport *


cdef inline list page(const State* state, uint32_t asset, uint32_t first, size_t most):
    """The lowest numbers from ``first`` on.  The asset 0 stands for any."""
    cdef uint32_t* numbers = <uint32_t*> resized(NULL, state.pools.accounts.used * sizeof(uint32_t))
    cdef size_t at, count
    cdef uint32_t last
    try:
        count = _of_asset(state, asset, first, numbers) if asset else _of_any(state, first, numbers)
        last = _last_of_lowest(numbers, count, most) if count > most else UINT32_MAX
        return sorted([numbers[at] for at in range(count) if numbers[at] <= last])[:most]
    finally:
        PyMem_Free(numbers)


cdef inline bint is_held(const Balance* balance) noexcept:
    return balance.free != 0 or balance.locked != 0


cdef inline size_t _of_asset(const State* state, uint32_t asset, uint32_t first, uint32_t* numbers) noexcept:
    cdef uint32_t slot = asset_at(state, asset).newest_balance if asset < state.pools.assets.used else 0
    cdef const Balance* balance
    cdef size_t count = 0
    while slot:
        balance = balance_at(state, slot)
        if is_held(balance) and account_at(state, balance.account).number >= first:
            numbers[count] = account_at(state, balance.account).number
            count += 1
        slot = balance.older_in_asset
    return count


cdef inline size_t _of_any(const State* state, uint32_t first, uint32_t* numbers) noexcept:
    cdef const Account* account
    cdef uint32_t slot
    cdef size_t count = 0
    for slot in range(1, state.pools.accounts.used):
        account = account_at(state, slot)
        if account.number >= first and _holds_any(state, account):
            numbers[count] = account.number
            count += 1
    return count


cdef inline bint _holds_any(const State* state, const Account* account) noexcept:
    cdef uint32_t slot = account.newest_balance
    while slot and not is_held(balance_at(state, slot)):
        slot = balance_at(state, slot).older
    return slot != 0


cdef inline uint32_t _last_of_lowest(const uint32_t* numbers, size_t count, size_t wanted) noexcept:
    """The highest of the ``wanted`` lowest numbers.  A bisection takes the same time however they are ordered."""
    cdef uint32_t low = 0, high = UINT32_MAX, middle, reached
    cdef size_t at
    while low < high:
        middle = low + (high - low) // 2
        reached = 0
        for at in range(count):
            reached += numbers[at] <= middle
        if reached < wanted:
            low = middle + 1
        else:
            high = middle
    return low
