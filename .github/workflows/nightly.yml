name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    name: ${{ matrix.job }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        job: [sim, swarm, workflows, scenarios, update, restarts, oracle, random, matrix, reload, mutants,
          inject, sanitizers, bench, growth, tsan, fuzz, tidy, cluster, documents, upgrade, fetch, soak]
        include:
          - job: bench
            packages: python3 openssl
          - job: fuzz
            packages: clang-22 libclang-rt-22-dev
          - job: tidy
            packages: clang-tidy-22
          - job: cluster
            packages: patroni python3-etcd etcd-server
          - job: documents
            packages: python3
          - job: fetch
            packages: ca-certificates git
          - job: upgrade
            packages: ca-certificates ccache git sqlite3
    container:
      image: debian:12
      # The tests need a process 1 that reaps orphans, and the right to create network namespaces.
      options: --init --privileged
    steps:
      - if: matrix.packages
        run: apt-get update && apt-get install -y --no-install-recommends ${{ matrix.packages }}
      # The jobs upgrade and fetch need the history, which the checkout has only if git is installed first.
      - uses: actions/checkout@v4
        with:
          fetch-depth: ${{ (matrix.job == 'upgrade' || matrix.job == 'fetch') && '0' || '1' }}
      - if: matrix.job == 'upgrade' || matrix.job == 'fetch'
        run: git config --global --add safe.directory '*'
      - run: scripts/nightly ${{ matrix.job }}
      - if: failure() && matrix.job == 'fuzz'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-crashes
          path: build/fuzz/tests/fuzz/crashes
      - if: always() && matrix.job == 'soak'
        uses: actions/upload-artifact@v4
        with:
          name: soak
          path: build/soak
