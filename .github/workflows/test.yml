name: test

on:
  push:
  pull_request:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.part }}, Debian ${{ matrix.debian }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        part: [release, sanitizers]
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
      # The tests need a process 1 that reaps orphans, and the right to create network namespaces.
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
      - run: .ci/run ${{ matrix.part }}

  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: debian:12 # for clang-format 14; other versions format differently
    env:
      STYLUA: 2.5.2
      LUALS: 3.17.1
    steps:
      - name: Install Debian's tools
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates clang-format curl git lua-check shellcheck unzip
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Install StyLua and lua-language-server
        working-directory: /tmp
        run: |
          curl -fsSL -o stylua.zip \
            "https://github.com/JohnnyMorganz/StyLua/releases/download/v$STYLUA/stylua-linux-x86_64.zip"
          unzip stylua.zip
          install stylua /usr/local/bin
          curl -fsSL -o luals.tar.gz \
            "https://github.com/LuaLS/lua-language-server/releases/download/$LUALS/lua-language-server-$LUALS-linux-x64.tar.gz"
          mkdir /opt/luals
          tar -xzf luals.tar.gz -C /opt/luals
          echo /opt/luals/bin >>"$GITHUB_PATH"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # scripts/lint-new asks the history which files are new
      - run: git config --global --add safe.directory "$PWD"
      - run: scripts/lint
      - run: .ci/run lint
