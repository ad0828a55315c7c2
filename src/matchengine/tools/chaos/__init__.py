"""Run real processes under real faults while clients trade and read, then check the whole history."""
