# shellcheck shell=bash
# The external tools of scripts/format, scripts/lint and scripts/lint-new, which source this file. Building and testing
# dozor needs none of them.

# Other versions may format the code differently, or report other warnings.
declare -A tool_version=([clang-format]=14 [stylua]=2.5.2 [lua-language-server]=3.17.1)
declare -A tool_source=(
  [clang-format]="Debian 12's package clang-format"
  [clang-tidy-22]="Debian's package clang-tidy-22"
  [eslint]="npm's packages eslint@10, @eslint/js@10 and globals@17"
  [stylua]="https://github.com/JohnnyMorganz/StyLua/releases"
  [lua-language-server]="https://github.com/LuaLS/lua-language-server/releases"
  [luacheck]="Debian's package lua-check"
  [shellcheck]="Debian's package shellcheck"
)

# require_tools TOOL...: exits if a tool is not on PATH, and warns if a tool has another version than ours.
require_tools() {
  local tool version missing=0
  for tool in "$@"; do
    version="${tool_version[$tool]:-}"
    if ! command -v "$tool" >/dev/null; then
      echo "$tool is not on PATH. Install ${version:+version $version of }it from ${tool_source[$tool]}" >&2
      missing=$((missing + 1))
    elif [ -n "$version" ] && ! "$tool" --version | grep -qE "(^| )$version([.-]|\$)"; then
      echo "warning: dozor uses $tool $version, but found: $("$tool" --version)" >&2
    fi
  done
  [ "$missing" -eq 0 ] || exit 2
}
