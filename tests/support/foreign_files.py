"""What file managers, archives and programs that synchronize folders leave in a directory."""

from pathlib import Path

SYSTEM_FILES = (".DS_Store", "._.DS_Store", "desktop.ini", "Thumbs.db")
FOREIGN = b"\0foreign\xff"


def litter(root):
    """Put foreign files and a folder into ``root`` and every directory below it; returns the files."""
    files = []
    for directory in [root, *filter(Path.is_dir, root.rglob("*"))]:
        names = [*SYSTEM_FILES, "download.tmp", "New folder/notes.log"]
        for own in filter(Path.is_file, directory.iterdir()):
            names += [f"{own.stem}{mark}{own.suffix}" for mark in (" 2", " (1)", " - Copy")]
            names += [f"._{own.name}", f"._{own.name}.tmp"]
        (directory / "New folder").mkdir()
        files += [directory / name for name in names]
    for file in files:
        file.write_bytes(FOREIGN)
    return files


def harmed(files):
    """Those of the files of :func:`litter` that are gone or changed."""
    return [file for file in files if not file.exists() or file.read_bytes() != FOREIGN]
