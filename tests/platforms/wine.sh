#!/usr/bin/env bash
# Runs a Windows program in the Wine of tests/install.sh, for example: tests/platforms/wine.sh python -m pip list
directory=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../build/wine" && pwd) || exit
export WINEPREFIX=${MATCHENGINE_WINE_PREFIX:-$directory/prefix}
export WINEPATH="Z:$directory/python;Z:$directory/python/Library/bin"
export WINEDEBUG=-all
# Otherwise Wine offers to download .NET and a browser.
export WINEDLLOVERRIDES=mscoree,mshtml=
# NumPy needs functions that the C library of Wine 8 lacks, so prefer Microsoft's, which comes with the Python.
WINEDLLOVERRIDES+=";ucrtbase=native,builtin"
exec wine "$@"
