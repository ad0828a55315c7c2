# This workflow passes actionlint, but has not run on GitHub yet.
name: tests

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  quick:
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - run: make test PYTHON=python${{ matrix.python }}

  laptop:
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2025, macos-15]
        # With the compiled kernel, and as on a machine without a compiler.
        compile: ["1", "0"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    env:
      MATCHENGINE_COMPILE: ${{ matrix.compile }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m pip install -c constraints.txt ".[data,web]" ccxt pytest
      - run: python -m pytest -c tests/platforms/laptop.ini tests/platforms/test_laptop.py

  ci:
    if: github.event_name != 'schedule'
    strategy:
      fail-fast: false
      matrix:
        job: [checks, quick, ci-1, ci-2]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # The tests create network namespaces and mount file systems, and the manual describes Debian 12.
    # Without --init nothing reaps orphans, and a test that waits for the end of a process would see its zombie.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades run the releases from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/languages
      - run: .ci/run ${{ matrix.job }}
      - if: ${{ !cancelled() && matrix.job != 'checks' }}
        uses: actions/upload-artifact@v4
        with:
          name: test-times-${{ matrix.job }}
          path: build/test-times

  parts:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.table.outputs.names }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - id: table
        run: echo "names=$(python3 tests/night.py --names)" >>"$GITHUB_OUTPUT"

  nightly:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - uses: ./.github/actions/languages
      - run: make nightly PART=${{ matrix.part }}
