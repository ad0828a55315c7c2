"""Reads the files that users bring: tables, and recordings of order flow."""
