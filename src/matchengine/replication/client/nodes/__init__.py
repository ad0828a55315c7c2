"""Finds the nodes of a cluster, and makes calls to them."""
