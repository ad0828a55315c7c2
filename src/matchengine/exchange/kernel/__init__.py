"""The books in Cython, for the machine levels from ``KERNEL_LEVEL`` on; the reference book defines what they do.

``kernel.pyx`` is what Python sees, and ``kernel.pxd`` what other compiled modules see.  The other ``.pxd`` files are
modules of inline functions, which are compiled into it.  Each imports only those above it in this list:

* data: ``codes``, ``records``, ``pool``, ``ladder``, ``numbered``, ``state``
* lookups: ``names``, ``blake2b``, ``texts``, ``rules``, ``pegs``, ``money``, ``fee_rates``, ``filing``, ``holders``
* the stages of a command, from the last to the first: ``report``, ``reserve``, ``settle``, ``book``, ``match``,
  ``check``, ``acceptance``
* work that may outlast a step: ``fill_check``, ``triggers``, ``mass_cancel``, ``auction``
* ``lookahead`` prefetches the rows of the next commands, and ``commands`` decodes a batch and runs all this
* ``chunks`` turns the output of a batch into bytes
* snapshots: ``freeze`` writes their records, ``blocks`` frames those, and ``load`` reads them
* between batches: ``admin`` makes the engine's changes, ``views`` answers queries, ``clone`` copies the state, and
  ``invariants`` checks it

Words that all files use:

* A *slot* is the number of a row in a pool.  Rows refer to each other by slots, and 0 stands for none.
* A *key* is a price with its side in the sign: negated for a buy.  The smallest key is the best price on either side,
  and a taker with the key ``t`` meets a maker with the key ``m`` when ``t + m <= 0``.
* A *unit* of work is one command, one fill, or one order that is looked at.  No unit allocates or fails:
  ``state.make_room`` runs between them.  So a pointer to a row is valid within a unit, and only slots outlast it.
  A unit takes at most ``state.rows_per_unit`` rows from each pool, and so does any other code behind ``make_room``.
"""
