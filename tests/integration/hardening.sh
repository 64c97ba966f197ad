#!/usr/bin/env bash
# hardening.sh BUILD_DIR BUILD_TYPE - the hardening and the build ids of the program and the shared libraries.
build="$1" type="$2"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$build" || exit 1

has() { # has FILE PATTERN
  grep -qE -- "$2" <(LC_ALL=C readelf -W --segments --dynamic --notes --syms "$1") || fail "$1 lacks $2"
}

binaries_have_a_build_id_read_only_relocations_and_no_executable_stack() {
  local file
  for file in dozor lib/libdozor.so lib/libdozor-lua.so; do
    has "$file" 'Build ID: [0-9a-f]{40}'
    has "$file" GNU_RELRO
    has "$file" BIND_NOW
    has "$file" 'GNU_STACK.* RW +0'
  done
  has dozor 'Flags:.* PIE'
}

# Inspects a layer, because the program could get these symbols from a library of the system.
core_checks_its_stack_and_its_buffers() {
  has core/base/libdz_base.a __stack_chk_fail
  [ "$type" != Release ] || has core/base/libdz_base.a __vsnprintf_chk
}

every_file_is_compiled_with_the_hardening_flags() {
  local flag
  grep '"command":' compile_commands.json >"$work/commands" || fail "there are no compile commands"
  for flag in -fstack-protector-strong -fstack-clash-protection -Werror=format-security; do
    ! grep -m 1 -vF -- "$flag" "$work/commands" || fail "that command lacks $flag"
  done
}

run_tests \
  binaries_have_a_build_id_read_only_relocations_and_no_executable_stack \
  core_checks_its_stack_and_its_buffers \
  every_file_is_compiled_with_the_hardening_flags
