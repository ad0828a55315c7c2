"""Which figures the README compares with those of other programs."""

from dataclasses import dataclass

#: The column of the part "order_book" with our time divided by the peer's time in the same round.
RATIO = "ratio to the better peer"


@dataclass(frozen=True)
class Cell:
    """The place of a figure in the table of a part."""

    row: str
    column: str


@dataclass(frozen=True, kw_only=True)
class PeerRatio:
    """Our figure and a peer's, from one table and so from the same rounds."""

    load: str
    peer: str
    part: str
    ours: Cell
    #: None if ``ours`` is no rate, but already our time divided by the peer's.
    theirs: Cell | None


def _order_book(call: str, *, words: str = "") -> PeerRatio:
    return PeerRatio(
        load=f"`OrderBook`, {words or call}",
        peer="nanobook (Rust)",
        part="order_book",
        ours=Cell(f"{call}, µs", RATIO),
        theirs=None,
    )


def _orders(clients: str) -> PeerRatio:
    return PeerRatio(
        load=f"binary order entry, {clients}",
        peer="etcd's puts",
        part="etcd",
        ours=Cell(clients, "orders/s"),
        theirs=Cell(clients, "etcd, puts/s"),
    )


def _store(callers: str, peer: str, *, row: str) -> PeerRatio:
    return PeerRatio(
        load=f"key-value writes, {callers}",
        peer=peer,
        part="store",
        ours=Cell(f"{callers}: matchengine", "writes/s"),
        theirs=Cell(f"{callers}: {row}", "writes/s"),
    )


def _service(workers: str) -> PeerRatio:
    return PeerRatio(
        load=f"a gRPC service, {workers}",
        peer="raft-grpc-example (Go)",
        part="hammer",
        ours=Cell(f"{workers}: native backend", "words/s"),
        theirs=Cell(f"{workers}: Go", "words/s"),
    )


#: Of the measured order books, or several settings of a peer, each row names the fastest for its load.
PEER_RATIOS = (
    _order_book("an order"),
    _order_book("an order with varied values"),
    _order_book("a cancel"),
    _order_book("a message of the mix", words="a mixed order flow"),
    _order_book("a row of a replay"),
    PeerRatio(
        load="the engine alone, in batches",
        peer="exchange-core (Java), in one thread",
        part="exchange_core",
        ours=Cell("matchengine", "messages/s"),
        theirs=Cell("exchange-core, in one thread", "messages/s"),
    ),
    _orders("1 client"),
    _orders("64 clients"),
    _store("1 caller", "etcd", row="etcd"),
    _store("64 callers", "etcd", row="etcd"),
    _store("1 caller", "PySyncObj, which does not sync", row="PySyncObj, no batches"),
    _store("64 callers", "PySyncObj, which does not sync", row="PySyncObj, batches"),
    _service("1 worker"),
    _service("256 workers"),
)
