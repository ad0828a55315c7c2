"""Admission control: per-client quotas for calls, sessions, memory and connections, and their enforcement."""
