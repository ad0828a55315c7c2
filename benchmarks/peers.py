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


def _order_book(call: str) -> PeerRatio:
    return PeerRatio(
        load=f"`OrderBook`, {call}",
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


#: Our main wins and our worst losses.  Of the measured order books, or several settings of a peer, each row
#: names the fastest for its load.
PEER_RATIOS = (
    _order_book("a row of a replay"),
    _order_book("an order"),
    _order_book("a cancel"),
    _order_book("an order's status"),
    _orders("64 clients"),
    _store("64 callers", "etcd", row="etcd"),
    _store("1 caller", "etcd", row="etcd"),
    _store("1 caller", "PySyncObj, which does not sync", row="PySyncObj, no batches"),
    _service("256 workers"),
)
