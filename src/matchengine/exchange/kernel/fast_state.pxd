"""The objects of the typed kernel, as the C structs that mypyc makes of them.

The fast path has no state of its own: it reads and writes these fields in place.  The C compiler checks their names
against mypyc's header.  Each field is described in the Python module of its class.
"""

from cpython.object cimport PyObject
from libc.stdint cimport int32_t as i32, int64_t as i64, uint8_t as u8

cdef extern from "__native_native.h":
    """
    /* Cython defines these again. */
    #undef likely
    #undef unlikely
    """
    ctypedef struct Matching "matchengine___exchange___kernel___matching___MatchingObject":
        PyObject* orders "_orders"
        PyObject* levels "_levels"
        PyObject* names "_names"
        PyObject* sequences "_sequences"
        PyObject* rules "_rules"
        PyObject* reports "_reports"
        PyObject* updates "_updates"
        PyObject* statistics "_statistics"
        PyObject* batch "_batch"
        i64* last_price "_last_price.items"
        i64 special "_special"
        i64 instruments "_instruments"
        i64 last_order_id "_last_order_id"
        i64 last_trade_id "_last_trade_id"
        i64 at "_at"
        i64 position "_position"
        i64 budget "_budget"
        i64 taker "_taker"
        i64 side "_side"
        i64 price "_price"
        i64 remainder "_remainder"
        char is_named "_is_named"
        char is_recorded "_is_recorded"

    ctypedef struct OrderPool "matchengine___exchange___kernel___order_pool___OrderPoolObject":
        i64* leaves "_leaves.items"
        i64* cum "_cum.items"
        i64* cl_ord_id "_cl_ord_id.items"
        i64* order_id "_order_id.items"
        i32* places "_places.items"
        i32* links "_links.items"
        i32* terms "_terms.items"
        i64 slots "_slots"
        i64 free "_free"

    ctypedef struct PriceLevels "matchengine___exchange___kernel___price_levels___PriceLevelsObject":
        i64* key "_key.items"
        i32* first "_first.items"
        i32* worse "_worse.items"
        i32* links "_links.items"
        i32* tree "_tree.items"
        u8* bits "_bits.items"
        i32* root "_root.items"
        i32* best "_best.items"
        i32* recent "_recent.items"
        i64 free "_free"
        i64 free_node "_free_node"

    ctypedef struct Names "matchengine___exchange___kernel___names___NamesObject":
        PyObject* index "_index"
        i64 a "_a"
        i64 b "_b"
        i64 c "_c"

    ctypedef struct OrderIndex "matchengine___exchange___kernel___order_index___OrderIndexObject":
        i32* named "_named.items"
        i32* numbered "_numbered.items"
        i32* entries "_entries.items"
        i32* next_numbered "_next_numbered.items"
        i32* owners "_owners.items"
        i64 slots "_slots"
        i64 count "_count"
        i64 buckets "_buckets"
        i64 mask "_mask"

    ctypedef struct Sequences "matchengine___exchange___kernel___sequences___SequencesObject":
        PyObject* accounts "_accounts"
        i64* books "_books.items"
        i64* of_slots "_of_slots.items"

    ctypedef struct NumberTable "matchengine___exchange___kernel___number_table___NumberTableObject":
        i64* heads "_heads.items"
        i32* numbers "_numbers.items"
        i32* next "_next.items"
        i64 multiplier "_multiplier"
        i64 buckets "_buckets"
        i64 mask "_mask"

    ctypedef struct InstrumentRules "matchengine___exchange___kernel___instrument_rules___InstrumentRulesObject":
        PyObject* steps "_steps"
        i32* counts "_counts.items"
        char is_used "_is_used"

    ctypedef struct PriceSteps "matchengine___exchange___kernel___price_steps___PriceStepsObject":
        i32* first "_first.items"

    ctypedef struct DayStatistics "matchengine___exchange___kernel___day_statistics___DayStatisticsObject":
        i64* values "_values.items"
        i64 today "_today"

    ctypedef struct Reports "matchengine___exchange___kernel___reports___ReportsObject":
        i64* words "_words.items"
        i64* reasons "_reasons.items"
        i64 used "_used"
        i64 room "_room"
        i64 count "_count"
        i64 command "_command"
        i64 numbered "_numbered"

    ctypedef struct BookUpdates "matchengine___exchange___kernel___book_updates___BookUpdatesObject":
        i64* words "_words.items"
        i64 used "_used"
        i64 room "_room"

#: The objects for one run of commands.
ctypedef struct Run:
    Matching* books
    OrderPool* orders
    PriceLevels* levels
    Names* names
    OrderIndex* index
    Sequences* sequences
    Reports* reports
    BookUpdates* updates
    #: The account that was looked up last, and where the number of its last report is.
    i64 account
    i64* sequence


cdef inline Run run_of(Matching* books) noexcept:
    cdef Run run
    run.books = books
    run.orders = <OrderPool*>books.orders
    run.levels = <PriceLevels*>books.levels
    run.names = <Names*>books.names
    run.index = <OrderIndex*>run.names.index
    run.sequences = <Sequences*>books.sequences
    run.reports = <Reports*>books.reports
    run.updates = <BookUpdates*>books.updates
    # Accounts have 32 bits, so this is none.
    run.account = <i64>1 << 32
    run.sequence = NULL
    return run
