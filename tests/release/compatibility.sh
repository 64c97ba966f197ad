#!/usr/bin/env bash
# compatibility.sh OLD_CHECKOUT NEW_BUILD [CTEST-ARGUMENT...] - checks that what works on an older release also works on this build:
#   - the project that the old `dozor new` generates;
#   - the plug-ins and the embedding program of the old examples, built against the old installation;
#   - the old specs, and the tests of the old examples.
# OLD_CHECKOUT must have a build in build/release, as `scripts/nightly upgrade` prepares it. A skipped test fails the run, so this
# needs the tools of `scripts/setup --all`, and root for a network namespace.
# An argument such as `-R spec/meta` replaces the selection of old tests.
# The old files are used unchanged, with two kinds of exception. compatibility.txt lists the test cases that are expected to fail,
# and compatibility-RELEASE.patch, if it exists, repairs cases that are unreliable, or that disturb the next case when they fail.
set -euo pipefail
here="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
source "$here/debian_root.sh"
[ $# -ge 2 ] || fail "usage: tests/release/compatibility.sh OLD_CHECKOUT NEW_BUILD [CTEST-ARGUMENT...]"
old_checkout="$(realpath "$1")" new_build="$(realpath "$2")"
shift 2

# The tests that are named singly run examples/plugin, examples/gateway, client_names_spec.lua and examples/sim.
# chargers_spec.lua is not among these tests, because ctest does not run it.
old_tests='^(spec|example)/|^integration/(plugin|gateway|names)$|^sim/lua_(bank|bank_careful|replay)$'

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
chmod 755 "$work" # some tests run a server as another user
cd "$work"
old="$work/old" suite="$work/suite" prefix="$work/prefix" dozor="$work/prefix/bin/dozor"

# The tests must not reach a real cluster or store, or load code from elsewhere.
unset DOZOR_NODE DOZOR_SEEDS DOZOR_STORE DOZOR_BEHAVIORS LUA_PATH LD_LIBRARY_PATH
export PATH="$prefix/bin:$PATH"

bounded() { timeout --kill-after=10 $((300 * ${DOZOR_TEST_TIME_SCALE:-1})) "$@"; }

# Replaces the installation in $prefix, as an upgrade of a package does.
install_build() {
  rm -rf "$prefix"
  quietly cmake --install "$1" --prefix "$prefix"
}

build_id() { LC_ALL=C readelf --notes "$1" | sed -n 's/.*Build ID: //p'; }

# Prints the path of the libdozor that the embedding program loads.
loaded_library() { ldd embed/embed | awk '$1 ~ /^libdozor\.so/ { print $3 }'; }

# run_c_examples DIRECTORY: runs them on the current installation, and saves what each prints.
run_c_examples() {
  local examples="$old/examples" run=(bounded "$dozor" run --store memory --log-level off)
  mkdir "$1"
  bounded embed/embed "$examples/embed" >"$1/embed" 2>embed.log || { cat embed.log >&2; fail "the embedding program"; }
  "${run[@]}" --plugin plugin/words.so "$examples/plugin/main.lua" >"$1/words" || fail "the plug-in words.so"
  "${run[@]}" --plugin plugin/accounts.so "$examples/plugin/accounts.lua" >"$1/accounts" || fail "the plug-in accounts.so"
  [ -z "$(find "$1" -empty)" ] || fail "an example has printed nothing"
}

use_old_release() {
  local example
  mkdir "$old"
  git -C "$old_checkout" archive HEAD | tar -x -C "$old"
  release="$(sed -nE 's/^#define DZ_VERSION "(.*)"/\1/p' "$old/core/include/dozor.h")"
  install_build "$old_checkout/build/release"
  step "old: $("$dozor" --version)"

  quietly "$dozor" new shop
  for example in embed plugin; do
    quietly cmake -G Ninja -S "$old/examples/$example" -B "$example" -Ddozor_ROOT="$prefix"
    quietly cmake --build "$example" -j 2
  done
  run_c_examples old-output
  old_program_id="$(build_id "$dozor")"
}

upgrade() {
  local library
  install_build "$new_build"
  step "new: $("$dozor" --version)"

  [ "$(build_id "$dozor")" != "$old_program_id" ] || fail "the program is still the old one"
  library="$(loaded_library)"
  [ -f "$library" ] || fail "the new installation lacks the library that the old embedding program needs"
  [ "$(build_id "$library")" = "$(build_id "$new_build/lib/libdozor.so")" ] || fail "the embedding program loads $library"
}

check_c_examples() {
  step "the plug-ins and the embedding program that were built against $release"
  run_c_examples new-output
  diff -ru old-output new-output || fail "their output has changed"
}

check_project() (
  step "the project that $release has generated"
  cd shop
  bounded "$dozor" check cluster.lua behaviors/*.lua tests/*.lua || fail "dozor check"
  bounded "$dozor" test || fail "dozor test"
  bounded "$dozor" sim --runs 10 cluster.lua || fail "dozor sim"
)

# Configures a build of the old release, so that ctest runs each test with its own options. Only the plug-ins are compiled.
# The new program takes the place of the old one, which therefore cannot run by mistake.
prepare_old_tests() {
  local plugins repairs="$here/compatibility-$release.patch"
  if [ -f "$repairs" ]; then
    echo "applying ${repairs##*/}"
    GIT_CEILING_DIRECTORIES="$work" quietly git -C "$old" apply "$repairs" # an enclosing repository would make git skip the files
  fi

  quietly cmake -S "$old" --preset release -B "$suite"
  mapfile -t plugins < <(ctest --test-dir "$suite" --show-only --verbose -R "$old_tests" | grep -oE 'tests/lib\w+\.so' | sort -u)
  [ ${#plugins[@]} -eq 0 ] || quietly cmake --build "$suite" -j 2 --target "${plugins[@]}"
  ln -s "$dozor" "$suite/dozor"

  # A file can replace a built-in behaviour, so the old ones are removed. Some specs read files in lua/, so that folder stays,
  # and the program must prefer its own modules even if the old ones are on its search path.
  rm -r "$old/behaviors"
  echo 'assert(debug.getinfo(require("dozor").supervisor.start).source:find "^=", "the module was loaded from a file")' >built_in.lua
  LUA_PATH="$old/lua/?.lua;$old/lua/?/init.lua" quietly bounded "$suite/dozor" run built_in.lua
}

check_old_tests() {
  step "the specs and the examples of $release"
  prepare_old_tests

  # The exit code is ignored, because only compatibility.awk knows which failures are expected.
  ctest --test-dir "$suite" -j 2 -R "$old_tests" "$@" 2>&1 | tee ctest.log | grep --line-buffered -E 'Test +#' || true
  awk -v release="$release" -v is_partial=$(($# > 0)) -f "$here/compatibility.awk" \
    part=exceptions "$here/compatibility.txt" part=results ctest.log \
    part=output "$suite/Testing/Temporary/LastTest.log" || fail "the specs or the examples of $release"
}

use_old_release
upgrade
check_c_examples
check_project
check_old_tests "$@"
echo "PASSED: compatibility with $release, in $SECONDS s"
