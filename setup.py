"""Compiles the matching kernel with mypyc and Cython, and every other ``.pyx`` file; the rest is in pyproject.toml.

If something cannot be compiled (no C compiler, no Python headers), the build continues, and plain Python runs in its
place, which is slower.  ``MATCHENGINE_COMPILE=0`` skips the compilation, ``MATCHENGINE_COMPILE=1`` makes a failure end
the build, and ``MATCHENGINE_COMPILE=copy`` takes the modules that ``make kernel`` has compiled.
``MATCHENGINE_KEEP_KERNEL=1`` leaves the kernel as it is, which takes minutes where the others take seconds.
"""

from __future__ import annotations

import os
import re
import sys
import tempfile
from pathlib import Path
from sysconfig import get_config_var

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

KERNEL = Path("src/matchengine/exchange/kernel")
PACKAGE = "matchengine.exchange.kernel"
#: Modules that stand alone.  Each has a twin in plain Python, which takes its place if it cannot be imported.
STAND_ALONE = sorted(path for path in Path("src").rglob("*.pyx") if path.parent != KERNEL)
GROUP = f"{PACKAGE}.native"
COMPILE = os.environ.get("MATCHENGINE_COMPILE", "")
#: Hash codes rely on overflows that wrap around.  The kernel exports no functions, so the compiler may inline them, and
#: the kernel is a third faster.  With mypyc's own -O3 it is a few percent slower than with -O2.  Information for
#: debuggers takes a tenth of the time.
FLAGS = ["-O2", "-g0", "-fwrapv", "-fvisibility=hidden", "-fno-semantic-interposition"]
#: Limits of inlining.  The functions are small in Python but long in C, because every access checks its bounds.
LIMITS = {
    "early-inlining-insns": 40,
    "max-inline-insns-auto": 300,
    "inline-unit-growth": 300,
    "large-function-growth": 400,
}
#: As one function and without vector instructions, the fast path is 2 % faster.  It uses little of mypyc's headers.
FAST_PATH_FLAGS = [
    "--param=max-inline-insns-single=3000",
    "--param=large-function-insns=20000",
    "-fno-tree-vectorize",
    "-Wno-unused-variable",
    "-Wno-unused-function",
]
#: Every access to an array can fail, and would take its code for that along into the processor's small cache for code.
#: Where a call of one of these functions follows, the compiler puts the code elsewhere.
RARE = """#include <Python.h>
extern void PyErr_SetNone(PyObject *) __attribute__((cold));
extern PyObject *PyErr_Occurred(void) __attribute__((cold));
extern void _Py_Dealloc(PyObject *) __attribute__((cold));
"""
#: Where mypyc adds the length to an index below 0, which then counts from the end of an array.  The kernel has no such
#: index.  Without this case the code of an access is half as long, and a mistake is an IndexError.
FROM_THE_END = re.compile(r"(cpy_r_\w+) = cpy_r_\w+ \+ cpy_r_\w+;(\n +cpy_r_\w+ = \(uint64_t\)\1 < \(uint64_t\))")
#: The definition of a number in a module of the kernel.
CONSTANT = re.compile(r"^(\w+): Final = (-?\d\w*)(?:  #.*)?$", re.MULTILINE)


def extensions(directory: str) -> list[Extension]:
    """All modules, translated to C in ``directory``."""
    if COMPILE == "0":
        return []
    if COMPILE == "copy":
        return [Extension(module_name(path), [str(path)]) for path in compiled()]
    try:
        built = [] if os.environ.get("MATCHENGINE_KEEP_KERNEL") == "1" else kernel_extensions(directory)
        built += stand_alone_extensions(directory)
    except ImportError as error:
        give_up(error)
        return []
    for extension in built:
        extension.optional = COMPILE != "1"
    return built


def module_name(path: Path) -> str:
    """The name under which a file in ``src`` is imported."""
    return ".".join((*path.parts[1:-1], path.name.partition(".")[0]))


def stand_alone_extensions(directory: str) -> list[Extension]:
    """Those outside the kernel."""
    from Cython.Build import cythonize  # noqa: PLC0415 - it may be missing

    flags = [*FLAGS, "-fno-strict-aliasing", "-Wno-unused-function", *os.environ.get("CFLAGS", "").split()]
    modules = [
        Extension(module_name(path), [str(path)], include_dirs=[str(path.parent)], extra_compile_args=flags)
        for path in STAND_ALONE
    ]
    return cythonize(modules, include_path=["src"], build_dir=directory, language_level=3, quiet=True)


def kernel_extensions(directory: str) -> list[Extension]:
    """Those of the kernel."""
    from Cython.Build import cythonize  # noqa: PLC0415 - it may be missing
    from mypyc.build import mypycify  # noqa: PLC0415 - as above

    modules = sorted(str(path) for path in KERNEL.glob("*.py") if path.name != "__init__.py")
    # The kernel imports no other part of the package, so its types can be checked without further dependencies.
    options = ["--config-file=", "--strict", "--follow-imports=skip", f"--cache-dir={directory}/types"]
    # mypyc's own library is compiled apart: otherwise its code for tracebacks is inlined at every access to an array.
    built = mypycify([*options, *modules], group_name=GROUP, target_dir=directory, include_runtime_files=False)
    code = Path(built[0].sources[0])
    code.write_text(FROM_THE_END.sub(r"\1 = -1;\2", code.read_text(encoding="utf-8")), encoding="utf-8")
    # All share one list of flags.  The last ones count, so those of the user are repeated behind mypyc's.
    rare = Path(directory, "rare.h")
    rare.write_text(RARE, encoding="ascii")
    limits = [part for name, value in LIMITS.items() for part in ("--param", f"{name}={value}")]
    built[0].extra_compile_args += [*FLAGS, *limits, "-include", str(rare), *os.environ.get("CFLAGS", "").split()]
    write_constants(code.parent)
    built[1:1] = cythonize([fast_path(built[0])], include_path=[directory, "src"], build_dir=directory, quiet=True)
    return built


def write_constants(package: Path) -> None:
    """Declare the constants of each module for Cython, as far as they fit into an enum, so that they exist once."""
    for module in KERNEL.glob("*.py"):
        found = CONSTANT.findall(module.read_text(encoding="utf-8"))
        lines = [f"    {name} = {value}\n" for name, value in found if abs(int(value, 0)) < 2**31]
        if lines:
            (package / f"{module.stem}.pxd").write_text("cdef enum:\n" + "".join(lines), encoding="ascii")


def fast_path(kernel: Extension) -> Extension:
    """The fast path, which includes the header of the structs that mypyc has made for ``kernel``."""
    return Extension(
        f"{PACKAGE}.fast_path",
        [str(KERNEL / "fast_path.pyx")],
        include_dirs=[str(Path(kernel.sources[0]).parent), *kernel.include_dirs],
        extra_compile_args=[*FLAGS, *FAST_PATH_FLAGS, *os.environ.get("CFLAGS", "").split()],
    )


def compiled() -> list[Path]:
    """The modules that ``make kernel`` has compiled for this Python."""
    suffix = get_config_var("EXT_SUFFIX")
    kernel, others = sorted(KERNEL.glob(f"*{suffix}")), [path.with_suffix(suffix) for path in STAND_ALONE]
    if not kernel or not all(path.exists() for path in others):
        raise SystemExit("matchengine: there is no compiled kernel to copy; run make kernel")
    return kernel + others


def give_up(reason: object) -> None:
    """Report that something is not compiled, or end the build."""
    print(f"matchengine: the kernel is not compiled and will be slower: {reason}", file=sys.stderr)
    if COMPILE == "1":
        raise SystemExit(1)


class BuildKernel(build_ext):
    """Compiles all modules of the kernel or none, because a mixture could not be imported."""

    def finalize_options(self) -> None:
        """Use all processors: one module has all the code, but each of the others takes half a second."""
        super().finalize_options()
        self.parallel = self.parallel or os.cpu_count()

    def build_extension(self, ext: Extension) -> None:
        """Compile or copy one module."""
        if COMPILE == "copy":
            self.copy_file(ext.sources[0], self.get_ext_fullpath(ext.name))
        else:
            super().build_extension(ext)

    def run(self) -> None:
        """Compile, and delete all modules of the kernel if one of them is missing."""
        places = {extension.name: Path(self.get_ext_fullpath(extension.name)) for extension in self.extensions}
        # Otherwise an old module would pass for one that has failed.
        for place in places.values():
            place.unlink(missing_ok=True)
        super().run()
        missing = [name for name, place in places.items() if not place.exists()]
        if missing:
            give_up("the C compiler failed, see above")
        if any(name.startswith(PACKAGE) for name in missing):
            for name, place in places.items():
                if name.startswith(PACKAGE):
                    place.unlink(missing_ok=True)


with tempfile.TemporaryDirectory(prefix="matchengine-build-") as scratch:
    setup(
        ext_modules=extensions(scratch),
        cmdclass={"build_ext": BuildKernel},
        # A temporary directory, so that no files of earlier builds get into the wheel.
        options={"build": {"build_base": scratch}},
    )
