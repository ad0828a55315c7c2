"""The steps of a restore in one call."""

from matchengine.replication.backends.backup_restore import checked_backup


def restore_backup(path, config, machine, add_files=lambda _: None):
    with checked_backup(path) as backup:
        backup.load_into(machine)
        return backup.found_cluster(config, machine, add_files)
