"""Prefetching reads commands before they are checked, and changes no result."""

from deep_books import MIN_ORDERS, deep_engine, good_and_bad_commands
from exchange_tools import batch, reports, run
from implementations import needs_kernel

from matchengine.exchange.types import ExecType


def _outcomes(answer):
    return [report.short() for report in answer]


@needs_kernel
def test_a_batch_in_deep_books_has_the_results_of_lone_commands():
    """Nothing is prefetched for a lone command."""
    commands = good_and_bad_commands(seed=0)
    batched = deep_engine()
    lone = deep_engine()
    answer = reports(batched.execute(batch(*commands), 0))
    assert _outcomes(answer) == _outcomes(run(lone, *commands))
    assert batched.state_hash() == lone.state_hash()
    batched.check()
    assert {ExecType.NEW, ExecType.TRADE, ExecType.REPLACED, ExecType.REJECTED} <= {each.exec_type for each in answer}
    open_orders, _, _ = batched.totals()
    assert open_orders >= MIN_ORDERS
