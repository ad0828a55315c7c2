"""The audit: executes the commands of a journal again, and compares the results."""
