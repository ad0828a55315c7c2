# BLAKE2b (RFC 7693) for short messages and digests of 8 bytes, four at a time.  A call of hashlib takes longer than
# all else that is done for an order.  Tests compare the two.
#
# This is C, because Cython has neither vectors nor functions for one kind of processor.

from libc.stdint cimport uint64_t

cdef extern from *:
    """
    #include <stdint.h>

    enum { BLAKE2B_LANES = 4, BLAKE2B_WORDS = 5 };

    /* One word of each message.  The compiler uses the vectors that the processor has. */
    typedef uint64_t Lanes __attribute__((vector_size(8 * BLAKE2B_LANES), aligned(8)));
    typedef uint8_t LaneBytes __attribute__((vector_size(sizeof(Lanes))));

    typedef struct {
        uint64_t words[BLAKE2B_WORDS][BLAKE2B_LANES], sizes[BLAKE2B_LANES], digests[BLAKE2B_LANES];
    } Messages;

    /* The bytes of the word at ``at``, rotated by ``n``. */
    #define BLAKE2B_WORD(x, at, n) x[at + n % 8], x[at + (n + 1) % 8], x[at + (n + 2) % 8], x[at + (n + 3) % 8], \\
        x[at + (n + 4) % 8], x[at + (n + 5) % 8], x[at + (n + 6) % 8], x[at + (n + 7) % 8]

    /* A rotation by whole bytes is one instruction where the processor can shuffle them. */
    #define BLAKE2B_STEP(a, b, d, word, bits) { \\
        v[a] += v[b] + (word); \\
        v[d] ^= v[a]; \\
        LaneBytes x = (LaneBytes) v[d]; \\
        v[d] = !can_shuffle || bits % 8 ? v[d] >> bits | v[d] << (64 - bits) : (Lanes) (LaneBytes) { \\
            BLAKE2B_WORD(x, 0, bits / 8), BLAKE2B_WORD(x, 8, bits / 8), \\
            BLAKE2B_WORD(x, 16, bits / 8), BLAKE2B_WORD(x, 24, bits / 8) \\
        }; \\
    }

    /* The hexadecimal digits of ``order`` say in which order a round takes the words. */
    #define BLAKE2B_MIX(a, b, c, d, order) \\
        BLAKE2B_STEP(a, b, d, m[(order) >> 4 & 15], 32) BLAKE2B_STEP(c, d, b, 0, 24) \\
        BLAKE2B_STEP(a, b, d, m[(order) & 15], 16) BLAKE2B_STEP(c, d, b, 0, 63)

    static inline __attribute__((always_inline)) void blake2b_round(
        Lanes* v, const Lanes* m, uint64_t order, int can_shuffle
    ) {
        BLAKE2B_MIX(0, 4, 8, 12, order >> 56) BLAKE2B_MIX(1, 5, 9, 13, order >> 48)
        BLAKE2B_MIX(2, 6, 10, 14, order >> 40) BLAKE2B_MIX(3, 7, 11, 15, order >> 32)
        BLAKE2B_MIX(0, 5, 10, 15, order >> 24) BLAKE2B_MIX(1, 6, 11, 12, order >> 16)
        BLAKE2B_MIX(2, 7, 8, 13, order >> 8) BLAKE2B_MIX(3, 4, 9, 14, order)
    }

    static inline __attribute__((always_inline)) void blake2b_compress(Messages* messages, int can_shuffle) {
        static const uint64_t initial[8] = {
            0x6A09E667F3BCC908, 0xBB67AE8584CAA73B, 0x3C6EF372FE94F82B, 0xA54FF53A5F1D36F1,
            0x510E527FADE682D1, 0x9B05688C2B3E6C1F, 0x1F83D9ABFB41BD6B, 0x5BE0CD19137E2179,
        };
        static const uint64_t orders[10] = {
            0x0123456789ABCDEF, 0xEA489FD61C02B753, 0xB8C052FDAE367194, 0x7931DCBE265A40F8, 0x905724AFE1BC683D,
            0x2C6A0B834D75FE19, 0xC51FED4A0763928B, 0xDB7EC13950F4862A, 0x6FE9B308C2D714A5, 0xA2847615FB9E3CD0,
        };
        const Lanes zero = {0};
        Lanes m[16], v[16];
        #pragma GCC unroll 16
        for (int at = 0; at < 16; at++) {
            m[at] = at < BLAKE2B_WORDS ? *(Lanes*) messages->words[at] : zero;
            v[at] = zero + initial[at % 8];
        }
        /* The parameters: no key, and 8 bytes.  Then the size, and the mark of the last block. */
        const Lanes start = v[0] ^= 0x01010008;
        v[12] ^= *(Lanes*) messages->sizes;
        v[14] = ~v[14];
        #pragma GCC unroll 12
        for (int at = 0; at < 12; at++)
            blake2b_round(v, m, orders[at % 10], can_shuffle);
        *(Lanes*) messages->digests = start ^ v[0] ^ v[8];
    }

    /* On Windows, gcc cannot align the stack for vectors of 32 bytes, and may still use instructions that need it. */
    #if defined(__x86_64__) && !defined(_WIN32)
    #define BLAKE2B_HAS_AVX2
    static __attribute__((target("avx2"))) void blake2b_avx2(Messages* messages) {
        blake2b_compress(messages, 1);
    }
    #endif

    static void blake2b_digest(Messages* messages) {
    #ifdef BLAKE2B_HAS_AVX2
        if (__builtin_cpu_supports("avx2"))
            blake2b_avx2(messages);
        else
    #endif
            blake2b_compress(messages, 0);
    }
    """
    enum:
        LANES "BLAKE2B_LANES"
        WORDS "BLAKE2B_WORDS"

    # Each lane has one message, filled up with zeros.
    ctypedef struct Messages:
        uint64_t words[WORDS][LANES]
        uint64_t sizes[LANES]
        uint64_t digests[LANES]

    void digest "blake2b_digest" (Messages* messages)
