name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch: # builds and tests the archives, and publishes nothing

permissions:
  contents: read

jobs:
  sources:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: debian:12 # for Debian's mirrors
    steps:
      - name: Install Debian's tools
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
      - run: scripts/release sources
      - uses: actions/upload-artifact@v4
        with:
          name: sources
          path: build/archive/dozor-*.tar.gz*

  archive:
    name: ${{ matrix.arch }}
    needs: sources
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    strategy:
      fail-fast: false
      matrix:
        arch: [amd64, arm64]
    container:
      image: debian:12
      # The test creates namespaces and mounts.
      options: --init --privileged
    steps:
      - name: Install Debian's tools
        run: |
          apt-get update
          apt-get install -y --no-install-recommends bison build-essential busybox-static bzip2 ca-certificates curl flex git \
            gdb-multiarch iproute2 jq ninja-build openssl patchelf pkg-config postgresql qemu-user qemu-user-static tcl
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/checkout@v4
      - run: scripts/setup --program # for CMake 4.4
      - uses: actions/download-artifact@v4
        with:
          name: sources
          path: build/sources
      - name: Build the archive from the pack of sources
        run: |
          tar -C build/sources --strip-components=1 -xzf build/sources/dozor-*.tar.gz
          DEBIAN_MIRROR="file:$PWD/build/sources" scripts/release ${{ matrix.arch }}
      - run: tests/release/archive.sh ${{ matrix.arch }}
      # QEMU is too slow for the time limits of these tests.
      - if: matrix.arch == 'amd64'
        run: scripts/setup --all && tests/release/archive_suite.sh
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.arch }}
          path: build/archive/dozor-*.tar.gz*

  image:
    needs: archive
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          name: amd64
          path: build/archive
      - run: tests/release/image.sh

  publish:
    if: github.event_name == 'push'
    needs: [archive, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      # The files are named after the tag, so this fails if the tag is not the version in dozor.h.
      # A version with a suffix, such as -rc.1, is a prerelease.
      - name: Create a draft of the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --prerelease="$PRERELEASE" --verify-tag --notes "CHANGELOG.md lists the changes." \
            "dozor-${GITHUB_REF_NAME#v}"-{linux-{amd64,arm64}{,-debug},sources}.tar.gz{,.sha256}
