# shellcheck shell=sh
# Source this file to use the compiler and CMake that scripts/setup unpacks on a system whose own are too old.
dozor_toolchain=${DOZOR_CACHE:-${XDG_CACHE_HOME:-~/.cache}/dozor}/toolchain
export PATH="$dozor_toolchain/bin:$PATH"
