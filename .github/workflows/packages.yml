# This workflow passes actionlint, but has not run on GitHub yet.
# It only keeps what it builds as artifacts: on PyPI, the name matchengine belongs to another project.
name: packages

on:
  push:
    tags: ["*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
      - name: A tag must name the package's version
        if: github.ref_type == 'tag'
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' pyproject.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is $GITHUB_REF_NAME, but pyproject.toml has the version $version." >&2
            exit 1
          fi

  # cibuildwheel builds a wheel for each Python that pyproject.toml names. The Windows runner comes with MinGW's gcc.
  compiled:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-15-intel, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      # For the program of --engine hashicorp. On Linux, the build runs in a container, which borrows this Go.
      - if: runner.os != 'Windows'
        uses: actions/setup-go@v6
        with:
          go-version-file: engines/hashicorp/go.mod
          cache: false
      - run: python -m pip install cibuildwheel==4.4.0
      - run: HOST_GO=$(command -v go) python -m cibuildwheel --output-dir dist
        shell: bash
      - uses: actions/upload-artifact@v5
        with:
          name: wheels-${{ matrix.runner }}
          path: dist/*
          if-no-files-found: error

  pure:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
      - run: pipx run build
        env:
          MATCHENGINE_COMPILE: "0"
      - uses: actions/upload-artifact@v5
        with:
          name: pure-wheel-and-source
          path: dist/*
          if-no-files-found: error

  image:
    needs: version
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    defaults:
      run:
        # Naming the shell turns on pipefail.
        shell: bash
    steps:
      - uses: actions/checkout@v5
      - run: docker build --file ops/Containerfile --tag matchengine .
      - run: docker run --rm matchengine demo --seconds 2 --rate 200 --work-dir /data
      - run: docker save matchengine | gzip >matchengine-image.tar.gz
      - uses: actions/upload-artifact@v5
        with:
          name: image-${{ matrix.runner }}
          path: matchengine-image.tar.gz
          if-no-files-found: error
      # Compose has to build the image itself, as at a user's first start.
      - run: docker image rm matchengine
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: make venv
      - name: Run ops/compose.yaml with real containers
        run: >-
          .venv/bin/python -m pytest -m "" --no-skips
          tests/integration/test_compose.py::test_the_containers_come_up_and_there_is_a_market
        env:
          MATCHENGINE_CONTAINERS: "1"
