"""Packed reports, movements and trades as columns, for tables, statements, the archive and the exporters.

It makes no object for a row, and needs no package of an extra.  Each column is computed when it is asked for, by a few
loops over all rows.  Its values are those of the typed messages; ``tests/venue/decoder`` compares the two.
"""
