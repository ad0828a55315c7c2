"""A venue on this machine, from one file: its processes, its order flow and its past."""
