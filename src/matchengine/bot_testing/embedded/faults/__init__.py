"""A proxy before the web gateway that injects the faults of real venues, for drills and for test venues."""
