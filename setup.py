"""Compiles every ``.pyx`` file with Cython; the rest is in pyproject.toml.

If one cannot be compiled (no C compiler, no Python headers), the build continues, and plain Python runs in its place,
which is slower.  ``MATCHENGINE_COMPILE=0`` skips the compilation, ``MATCHENGINE_COMPILE=1`` makes a failure end the
build, and ``MATCHENGINE_COMPILE=copy`` takes the modules that ``make kernel`` has compiled.
"""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path
from sysconfig import get_config_var

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

SOURCES = sorted(Path("src").rglob("*.pyx"))
COMPILE = os.environ.get("MATCHENGINE_COMPILE", "")
#: Hash codes rely on overflows that wrap around, and records are read through pointers of several types.  The last
#: flags count, so those of the user are repeated.
FLAGS = ["-O2", "-g0", "-fwrapv", "-fno-strict-aliasing", "-Wno-unused-function", *os.environ.get("CFLAGS", "").split()]
#: A directive in a ``.pyx`` file does not hold for the ``.pxd`` files that it imports.
DIRECTIVES = {"language_level": 3, "cdivision": True}


def extensions(directory: str) -> list[Extension]:
    """All modules, translated to C in ``directory``."""
    if COMPILE == "0":
        return []
    if COMPILE == "copy":
        return [Extension(module_name(path), [str(compiled(path))]) for path in SOURCES]
    try:
        from Cython.Build import cythonize  # noqa: PLC0415 - it may be missing
    except ImportError as error:
        give_up(error)
        return []
    modules = [
        Extension(module_name(path), [str(path)], include_dirs=[str(path.parent)], extra_compile_args=FLAGS)
        for path in SOURCES
    ]
    translated = cythonize(
        modules, include_path=["src"], build_dir=directory, compiler_directives=DIRECTIVES, quiet=True
    )
    for extension in translated:
        extension.optional = COMPILE != "1"
    return translated


def module_name(source: Path) -> str:
    """The name under which a file in ``src`` is imported."""
    return ".".join(source.with_suffix("").parts[1:])


def compiled(source: Path) -> Path:
    """What ``make kernel`` has made of a source for this Python."""
    module = source.with_suffix(get_config_var("EXT_SUFFIX"))
    if not module.exists():
        raise SystemExit(f"matchengine: there is no {module} to copy; run make kernel")
    return module


def give_up(reason: object) -> None:
    """Report that something is not compiled, or end the build."""
    print(f"matchengine: plain Python will run in the place of compiled code, and is slow: {reason}", file=sys.stderr)
    if COMPILE == "1":
        raise SystemExit(1)


class BuildModules(build_ext):
    """Compiles the modules side by side, and says if one is missing."""

    def finalize_options(self) -> None:
        """Use all processors."""
        super().finalize_options()
        self.parallel = self.parallel or os.cpu_count()

    def build_extension(self, ext: Extension) -> None:
        """Compile or copy one module."""
        if COMPILE == "copy":
            self.copy_file(ext.sources[0], self.get_ext_fullpath(ext.name))
        else:
            super().build_extension(ext)

    def run(self) -> None:
        """Compile all anew."""
        places = [Path(self.get_ext_fullpath(extension.name)) for extension in self.extensions]
        # Otherwise an old module would pass for one that has failed.
        for place in places:
            place.unlink(missing_ok=True)
        super().run()
        if not all(place.exists() for place in places):
            give_up("the C compiler failed, see above")


with tempfile.TemporaryDirectory(prefix="matchengine-build-") as scratch:
    setup(
        ext_modules=extensions(scratch),
        cmdclass={"build_ext": BuildModules},
        # A temporary directory, so that no files of earlier builds get into the wheel.
        options={"build": {"build_base": scratch}},
    )
