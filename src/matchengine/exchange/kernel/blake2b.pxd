# BLAKE2b (RFC 7693) for a message of one block and a digest of 8 bytes.  A call of hashlib takes longer than all else
# that is done for an order.  Tests compare the two.

from libc.stdint cimport uint64_t
from libc.string cimport memcpy, memset


cdef inline uint64_t digest(const char* message, size_t size) noexcept:
    """``size`` is at most 128."""
    cdef uint64_t m[16]
    cdef uint64_t v[16]
    memset(m, 0, sizeof(m))
    memcpy(m, message, size)
    v[0] = v[8] = 0x6A09E667F3BCC908ULL
    v[1] = v[9] = 0xBB67AE8584CAA73BULL
    v[2] = v[10] = 0x3C6EF372FE94F82BULL
    v[3] = v[11] = 0xA54FF53A5F1D36F1ULL
    v[4] = v[12] = 0x510E527FADE682D1ULL
    v[5] = v[13] = 0x9B05688C2B3E6C1FULL
    v[6] = v[14] = 0x1F83D9ABFB41BD6BULL
    v[7] = v[15] = 0x5BE0CD19137E2179ULL
    # The parameters: no key, and 8 bytes.  Then the size, and the mark of the last block.
    v[0] ^= 0x01010008
    v[12] ^= size
    v[14] = ~v[14]
    cdef uint64_t start = v[0]
    # The digits say in which order a round takes the words.
    _round(v, m, 0x0123456789ABCDEFULL)
    _round(v, m, 0xEA489FD61C02B753ULL)
    _round(v, m, 0xB8C052FDAE367194ULL)
    _round(v, m, 0x7931DCBE265A40F8ULL)
    _round(v, m, 0x905724AFE1BC683DULL)
    _round(v, m, 0x2C6A0B834D75FE19ULL)
    _round(v, m, 0xC51FED4A0763928BULL)
    _round(v, m, 0xDB7EC13950F4862AULL)
    _round(v, m, 0x6FE9B308C2D714A5ULL)
    _round(v, m, 0xA2847615FB9E3CD0ULL)
    _round(v, m, 0x0123456789ABCDEFULL)
    _round(v, m, 0xEA489FD61C02B753ULL)
    return start ^ v[0] ^ v[8]


cdef inline void _round(uint64_t* v, const uint64_t* m, uint64_t order) noexcept:
    _mix(v, 0, 4, 8, 12, m[order >> 60], m[order >> 56 & 15])
    _mix(v, 1, 5, 9, 13, m[order >> 52 & 15], m[order >> 48 & 15])
    _mix(v, 2, 6, 10, 14, m[order >> 44 & 15], m[order >> 40 & 15])
    _mix(v, 3, 7, 11, 15, m[order >> 36 & 15], m[order >> 32 & 15])
    _mix(v, 0, 5, 10, 15, m[order >> 28 & 15], m[order >> 24 & 15])
    _mix(v, 1, 6, 11, 12, m[order >> 20 & 15], m[order >> 16 & 15])
    _mix(v, 2, 7, 8, 13, m[order >> 12 & 15], m[order >> 8 & 15])
    _mix(v, 3, 4, 9, 14, m[order >> 4 & 15], m[order & 15])


cdef inline void _mix(uint64_t* v, int a, int b, int c, int d, uint64_t x, uint64_t y) noexcept:
    v[a] += v[b] + x
    v[d] = _rotated(v[d] ^ v[a], 32)
    v[c] += v[d]
    v[b] = _rotated(v[b] ^ v[c], 24)
    v[a] += v[b] + y
    v[d] = _rotated(v[d] ^ v[a], 16)
    v[c] += v[d]
    v[b] = _rotated(v[b] ^ v[c], 63)


cdef inline uint64_t _rotated(uint64_t word, int bits) noexcept:
    return word >> bits | word << 64 - bits
