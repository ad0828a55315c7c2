"""The demonstration: a cluster under load whose leader is killed."""
