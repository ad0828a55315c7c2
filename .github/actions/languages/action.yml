name: languages
description: Adds the Pythons, Java and Node.js of the tests to a container with Debian 12 and Go
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
    - uses: mamba-org/setup-micromamba@v2
    # The Pythons of setup-python need Ubuntu's C library.  Services that tests start cannot read home directories.
    - shell: bash
      run: |
        for version in "$(<.python-version)" 3.15; do
          micromamba create --yes --quiet --prefix "/opt/python$version" --channel conda-forge "python=$version"
          ln -s "/opt/python$version/bin/python$version" /usr/local/bin/
        done
