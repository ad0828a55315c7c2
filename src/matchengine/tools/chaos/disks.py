"""A small disk for each node, and a file that fills it."""

import contextlib
import os
import shutil
import subprocess
from pathlib import Path
from typing import Final

from matchengine.errors import ClusterError
from matchengine.util import system

SIZE_BYTES: Final = 256 * 1024 * 1024
_BALLAST: Final = "ballast"
_CHUNK: Final = 1024 * 1024


class SmallDisk:
    """A file system of :data:`SIZE_BYTES` in ``directory``, on a loop device or, without loop devices, in memory."""

    def __init__(self, directory: Path, name: str) -> None:
        self.place = directory / name
        self._image = directory / f"{name}.img"
        self.kind = ""

    def mount(self) -> None:
        """Create an empty file system; raises ClusterError if neither kind is possible."""
        self.place.mkdir()
        self.kind = "ext4 on a loop device" if self._mount_image() else self._mount_memory()

    def unmount(self) -> None:
        """Unmount and delete it."""
        if self.kind:
            subprocess.run(["umount", "--lazy", str(self.place)], capture_output=True, check=False)
            self._image.unlink(missing_ok=True)

    def fill(self) -> None:
        """Use up all free blocks."""
        with (self.place / _BALLAST).open("wb") as ballast, contextlib.suppress(OSError):
            for size in (_CHUNK, 4096):
                with contextlib.suppress(OSError):
                    while True:
                        end = ballast.seek(0, os.SEEK_END)
                        os.posix_fallocate(ballast.fileno(), end, size)  # type: ignore[attr-defined, unused-ignore]

    def free(self) -> None:
        """Delete the file that fills the disk."""
        (self.place / _BALLAST).unlink(missing_ok=True)

    def used_bytes(self) -> int:
        """Bytes in use, without the file that fills the disk."""
        used = shutil.disk_usage(self.place).used
        with contextlib.suppress(FileNotFoundError):
            used -= system.allocated_bytes((self.place / _BALLAST).stat())
        return used

    def _mount_image(self) -> bool:
        with self._image.open("wb") as image:
            image.truncate(SIZE_BYTES)
        commands = (
            ["mkfs.ext4", "-q", "-F", "-m", "0", str(self._image)],
            ["mount", "-o", "loop", str(self._image), str(self.place)],
        )
        try:
            return all(subprocess.run(each, capture_output=True, check=False).returncode == 0 for each in commands)
        except FileNotFoundError:
            return False

    def _mount_memory(self) -> str:
        self._image.unlink(missing_ok=True)
        words = ["mount", "-t", "tmpfs", "-o", f"size={SIZE_BYTES}", "mech-disk", str(self.place)]
        done = subprocess.run(words, capture_output=True, text=True, check=False, encoding="utf-8", errors="replace")
        if done.returncode:
            raise ClusterError(f"{' '.join(words)}: {done.stderr.strip()}")
        return "memory (no loop device here)"
