"""Compiles modules with Cython, and the program of the engine ``hashicorp``.

The modules are the ``.pyx`` files, and the ``.py`` files whose C types are in a ``.pxd`` file of the same name.

The modules serve only the version of Python that builds them, because the limited API would slow down every call.

Without a compiler that can build them, the build continues, and plain Python runs in their place, which is slower.
``MATCHENGINE_COMPILE=0`` skips the compilation, ``MATCHENGINE_COMPILE=1`` makes a failure end the build, and
``MATCHENGINE_COMPILE=copy`` takes the modules that ``make kernel`` has compiled.

The program is built where Go is present, except on Windows, with ``MATCHENGINE_COMPILE=0`` and for an editable
installation.  Every wheel has its sources, so that it can be built later.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from importlib.util import find_spec
from pathlib import Path

from setuptools import Distribution, Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.errors import BaseError, CCompilerError

TYPED_PYTHON = [source for source in Path("src").rglob("*.py") if source.with_suffix(".pxd").exists()]
SOURCES = sorted([*Path("src").rglob("*.pyx"), *TYPED_PYTHON])
COMPILE = os.environ.get("MATCHENGINE_COMPILE", "")
IS_WINDOWS = sys.platform == "win32"
USER_FLAGS = shlex.split(os.environ.get("CFLAGS", ""))
#: Hash codes rely on overflows that wrap around, and records are read through pointers of several types.  The last
#: flags count, so those of the user are repeated.
FLAGS = ["-O2", "-g0", "-fwrapv", "-fno-strict-aliasing", "-Wno-unused-function", *USER_FLAGS]
#: A directive in a ``.pyx`` file does not hold for the ``.pxd`` files that it imports.
DIRECTIVES = {"language_level": 3, "cdivision": True}
#: Python's annotations are for mypy.  A variable that the ``.pxd`` file omits has the type of its values.
TYPED_PYTHON_DIRECTIVES = {"language_level": 3, "annotation_typing": False, "infer_types": True}
#: None is the compiler that built Python.  On Windows that is MSVC, which cannot compile the kernel.
COMPILER = "mingw32" if IS_WINDOWS else None
#: What the modules need: Python's headers and objects, and the extensions to C of gcc and clang on 64-bit machines.
PROBE = """
#include <Python.h>
unsigned __int128 wide;
PyMODINIT_FUNC PyInit_probe(void) { return __builtin_clzll(wide) ? Py_True : Py_False; }
"""

ENGINE_MODULE = Path("engines/hashicorp")
ENGINE = "matchengine-hashicorp"
#: uPlot, which draws the charts of the page, has the MIT licence.
LICENSE = "Apache-2.0 AND MIT"
#: With those of Go and of the modules that the program contains.
LICENSE_WITH_ENGINE = f"{LICENSE} AND BSD-2-Clause AND BSD-3-Clause AND MPL-2.0"
NOTICES_HEAD = f"""{ENGINE} contains Go's standard library and the modules below, unmodified.
The source code of each is available under the licence shown, also where that is the Mozilla Public License 2.0:
`go mod download -json MODULE@VERSION` fetches it, and https://pkg.go.dev/MODULE@VERSION links to it.
"""


def extensions() -> list[Extension]:
    """The modules that this build makes: all or none."""
    if COMPILE == "0":
        return []
    if COMPILE != "copy" and (obstacle := obstacle_to_compiling()):
        give_up(obstacle)
        return []
    return [extension(module_name(source), source, is_optional=not COMPILE) for source in SOURCES]


def extension(name: str, source: Path, *, is_optional: bool) -> Extension:
    """One module, with the options of its compiler and its linker."""
    module = Extension(
        name, [str(source)], include_dirs=[str(source.parent)], extra_compile_args=FLAGS, optional=is_optional
    )
    if IS_WINDOWS:
        # With Microsoft's layout of structs, old versions of gcc pad the packed records of snapshots and reports.
        module.extra_compile_args = ["-mno-ms-bitfields", *FLAGS]
        # Otherwise MinGW links to DLLs of its own, which users do not have.
        module.extra_link_args.append("-static")
    return module


def obstacle_to_compiling() -> str | None:
    """Why the modules cannot be compiled here.  A tiny module shows that long before Cython has translated them."""
    if find_spec("Cython") is None:
        return "Cython is not installed"
    with tempfile.TemporaryDirectory(prefix="matchengine-probe-") as directory:
        source = Path(directory, "probe.c")
        source.write_text(PROBE, "utf-8")
        command = build_ext(Distribution({"ext_modules": [extension("probe", source, is_optional=False)]}))
        command.compiler = COMPILER
        command.build_lib = directory
        command.build_temp = directory
        command.ensure_finalized()
        try:
            command.run()
        except (BaseError, CCompilerError, OSError, subprocess.CalledProcessError) as error:
            return f"compiling needs gcc or clang (MinGW's gcc on Windows), and Python's headers: {error}"
    return None


def module_name(source: Path) -> str:
    """The name under which a file in ``src`` is imported."""
    return ".".join(source.with_suffix("").parts[1:])


def give_up(reason: object) -> None:
    """Report that something is not compiled, or end the build."""
    print(f"matchengine: plain Python will run in the place of compiled code, and is slow: {reason}", file=sys.stderr)
    if COMPILE == "1":
        raise SystemExit(1)


class BuildModules(build_ext):
    """Compiles the modules side by side, and says if one is missing."""

    def finalize_options(self) -> None:
        """Use all processors, and the compiler that has been probed."""
        super().finalize_options()
        self.parallel = self.parallel or os.cpu_count()
        self.compiler = COMPILER

    def build_extensions(self) -> None:
        """Copy the modules, or translate and compile them."""
        if COMPILE == "copy":
            for module in self.extensions:
                self._copy(module)
            return
        # One after the other, because Cython is not thread-safe.
        for module in self.extensions:
            self._translate(module)
        super().build_extensions()

    def _copy(self, module: Extension) -> None:
        compiled = Path("src", self.get_ext_filename(module.name))
        if not compiled.exists():
            raise SystemExit(f"matchengine: there is no {compiled} to copy; run make kernel")
        place = Path(self.get_ext_fullpath(module.name))
        place.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(compiled, place)

    def _translate(self, module: Extension) -> None:
        from Cython.Build import cythonize  # noqa: PLC0415 - it may be missing

        directives = TYPED_PYTHON_DIRECTIVES if module.sources[0].endswith(".py") else DIRECTIVES
        (translated,) = cythonize(
            module, include_path=["src"], build_dir=self.build_temp, compiler_directives=directives, quiet=True
        )
        module.sources = translated.sources

    def run(self) -> None:
        """Compile all anew."""
        places = [Path(self.get_ext_fullpath(module.name)) for module in self.extensions]
        # Otherwise an old module would pass for one that has failed.
        for place in places:
            place.unlink(missing_ok=True)
        super().run()
        if not all(place.exists() for place in places):
            # A module that is compiled from Python cannot use the plain classes of another.
            for source in TYPED_PYTHON:
                Path(self.get_ext_fullpath(module_name(source))).unlink(missing_ok=True)
            give_up("the C compiler failed, see above")


def go(*arguments: str | Path) -> str:
    """The output of a Go command in the engine's module."""
    return subprocess.check_output(["go", *arguments], cwd=ENGINE_MODULE, text=True).strip()  # noqa: S603, S607


def has_go() -> bool:
    """Whether there is a Go that can build the engine."""
    try:
        version = re.search(r"go(\d+)\.(\d+)", go("env", "GOVERSION"))
    except (OSError, subprocess.CalledProcessError):
        return False
    return version is not None and tuple(map(int, version.groups())) >= (1, 27)


def engine_notices() -> str:
    """The licences and notices of all that the program contains."""
    template = "{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}"
    listed = go("list", "-buildvcs=false", "-deps", "-f", template, f"./cmd/{ENGINE}")
    modules = dict(line.split(" ", 1) for line in listed.splitlines())
    # Distributions move Go's own licence out of GOROOT.  Its project's modules have the same one.
    modules[go("env", "GOVERSION")] = go("list", "-m", "-f", "{{.Dir}}", "golang.org/x/sys")
    parts = [NOTICES_HEAD]
    for module, directory in sorted(modules.items()):
        files = sorted(file for file in Path(directory).iterdir() if re.match("LICENSE|NOTICE|PATENTS", file.name))
        if not files:
            raise SystemExit(f"matchengine: {module} has no licence in {directory}")
        parts += [f"===== {module}: {file.name}\n\n{file.read_text('utf-8')}" for file in files]
    return "\n".join(parts)


def wants_engine() -> bool:
    """Whether this build should have the program.  It needs Unix sockets and inherited file descriptors."""
    return COMPILE != "0" and "sdist" not in sys.argv and not IS_WINDOWS


#: Both are known before the build, because the wheel's tag and licence depend on them.
MODULES = extensions()
HAS_ENGINE = wants_engine() and has_go()


class BuildPackage(build_py):
    """Adds the engine's sources to the package, and its program with the notices."""

    def run(self) -> None:
        """An editable installation uses those of the checkout."""
        super().run()
        if self.editable_mode:
            return
        directory = Path(self.build_lib, "matchengine", "hashicorp-engine").absolute()
        for part in (f"cmd/{ENGINE}", "internal"):
            shutil.copytree(ENGINE_MODULE / part, directory / part, ignore=shutil.ignore_patterns("*_test.go"))
        for name in ("go.mod", "go.sum"):
            shutil.copy(ENGINE_MODULE / name, directory)
        if not HAS_ENGINE:
            return
        try:
            (directory / "NOTICES.txt").write_text(engine_notices(), "utf-8")
            # Only the linker's flags differ from `make engine`, so Go takes all else from its cache.
            go("build", "-buildvcs=false", "-ldflags=-s -w", "-o", directory / ENGINE, f"./cmd/{ENGINE}")
        except subprocess.CalledProcessError as error:
            print(f"matchengine: the program of --engine hashicorp is not built: {error}", file=sys.stderr)
            if COMPILE:
                raise SystemExit(1) from error


class Package(Distribution):
    """With the engine, a wheel is for one platform also if no module is compiled."""

    def has_ext_modules(self) -> bool:
        """Decides the wheel's tag."""
        return HAS_ENGINE or bool(self.ext_modules)


with tempfile.TemporaryDirectory(prefix="matchengine-build-") as scratch:
    setup(
        ext_modules=MODULES,
        license_expression=LICENSE_WITH_ENGINE if HAS_ENGINE else LICENSE,
        distclass=Package,
        cmdclass={"build_ext": BuildModules, "build_py": BuildPackage},
        # A temporary directory, so that no files of earlier builds get into the wheel.  The path of an object file
        # contains build_temp twice, and Windows allows only 260 characters.
        options={"build": {"build_base": scratch, "build_temp": scratch}},
    )
