"""What an operator does with a cluster: status, members, founding and backups."""
