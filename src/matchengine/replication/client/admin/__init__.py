"""What an operator does with a cluster: status, members, founding and backups."""

from matchengine.replication.client.admin.operations import Admin, at_leader

__all__ = ["Admin", "at_leader"]
