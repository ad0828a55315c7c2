"""Queries and watches, which go from node to node until one serves them."""
