#!/usr/bin/env bash
# docs.sh DOZOR BUILD [CFLAGS [PAGE...]] - the code on the pages of docs/, and in the README, does what they say.
# A block ```lua or ```c begins with a comment, its file's name; behaviours
# are checked. In a block ```console each `$ command` is run, and prints what stands
# below it; `...` stands for any text. A command that ends in & goes on, and those behind it are tried until they print that.
# A block between ~~~ fences is ignored.
# A block ```sh is a file, too. cd, export and kill run in this shell, so they affect the later commands.
# The README runs only when it is named. So does a page that uses $POSTGRES, under with_postgres.sh, and the page that
# runs luarocks, because scripts/setup does not install its tools. Its blocks ```fennel and ```teal are files.
dozor="$1" build="$2" cflags="${3:-}"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
docs="$(cd "$(dirname "${BASH_SOURCE[0]}")/../../docs" && pwd)"
build="$(realpath "$build")"

# Prints a file with free ports in the place of its own. Consecutive ports stay so, because a config may count from the first.
with_free_ports() {
  local tens first digit
  for tens in $(grep -oE '\b(70[0-9]{2}|80[0-9]{2}|946[0-9])\b' "$1" | cut -c1-3 | sort -u); do
    ! grep -qF "\\b${tens}0" "$folder.ports" || continue
    first="$(free_port 10)"
    for digit in {0..9}; do printf '%s\n' "s/\\b$tens$digit\\b/$((first + digit))/g"; done >>"$folder.ports"
  done
  sed -f "$folder.ports" "$1"
}

# C programs find the library as if it was installed.
install_library() {
  local prefix="$work/prefix"
  cmake --install "$build" --prefix "$prefix" >"$work/install.log" || fail "it cannot be installed"
  PKG_CONFIG_PATH="$(dirname "$(find "$prefix" -name dozor.pc)")"
  LD_LIBRARY_PATH="$(dirname "$PKG_CONFIG_PATH")"
  export PKG_CONFIG_PATH LD_LIBRARY_PATH
  [ ! -e "$work/bin/cc" ] || return 0 # an earlier page has wrapped the compiler
  printf '#!/bin/sh\nexec %s "$@" %s\n' "$(command -v cc)" "$cflags" >"$work/bin/cc"
  chmod +x "$work/bin/cc"
}

prints() { # prints COMMAND PATTERN
  timeout $((60 * time_scale)) bash -c "$1" >"$work/out.log" 2>&1
  # shellcheck disable=SC2053 # a pattern
  [[ "$(cat "$work/out.log")" == $2 ]]
}

check() { # check COMMAND EXPECTED
  local pattern
  if [ "${1%&}" != "$1" ]; then
    start background bash -c "exec ${1%&}"
    return
  fi
  if [[ "$1" =~ ^(cd|export|kill)\ [^\&]*$ ]]; then
    eval "$1" || fail "\$ $1"
    return
  fi
  pattern="$(sed 's/[][*?\\]/\\&/g; s/\.\.\./*/g' <<<"$2")"
  if [ ${#children[@]} -gt 0 ]; then
    wait_until prints "$1" "$pattern"
  else
    prints "$1" "$pattern"
  fi || fail "\$ $1
does not print:
$2"
  # The config of a new project, or of a copied example, gets the same ports as the page.
  if [[ "$1" =~ ^dozor\ new\ ([a-z]+)$ || "$1" =~ ^cp\ -r\ .*/examples/([a-z]+)\"\ \.$ ]]; then
    local config="${BASH_REMATCH[1]}/cluster.lua"
    with_free_ports "$config" >"$work/cluster.lua" && mv "$work/cluster.lua" "$config"
  fi
}

begin_file() {
  [[ "$1" =~ ^(--|/\*|#|\;\;)\ ([a-z0-9./_-]+\.(lua|c|sh|rockspec|fnl|tl)) ]] || fail "a block begins with the name of its file, not with: $1"
  file="${BASH_REMATCH[2]}"
  mkdir -p "$(dirname "$file")" && : >"$file"
}

# A line of a block: of a file, or a command or what it prints.
take_line() {
  if [ "$kind" != console ]; then
    [ -n "$file" ] || begin_file "$1"
    printf '%s\n' "$1" >>"$file"
  elif [ "${1#\$ }" = "$1" ]; then
    expected+="${expected:+$'\n'}$1"
  else
    [ -z "$command" ] || check "$command" "$expected"
    command="${1#\$ }" expected=""
  fi
}

check_page() {
  local line kind="" file="" command="" expected=""
  local folder
  folder="$(mktemp -d "$work/XXX")/$(basename "$1" .md)"
  mkdir "$folder" && touch "$folder.ports" && cd "$folder" || exit 1
  XDG_RUNTIME_DIR="$(mktemp -d "$work/XXX")" # hides other nodes, including those of the previous page that are still stopping
  export XDG_RUNTIME_DIR
  ! grep -q '^```c$' "$1" || install_library
  while IFS= read -r line; do
    if [ "${line#\`\`\`}" = "$line" ]; then
      [ -z "$kind" ] || [ "$kind" = sql ] || take_line "$line" # state_postgres.sh runs the SQL
    elif [ -n "$kind" ]; then
      [ -z "$command" ] || check "$command" "$expected"
      kind="" file="" command="" expected=""
    else
      kind="${line#\`\`\`}"
      [[ "$kind" =~ ^(lua|c|sh|fennel|teal|console|sql)$ ]] || fail "$1: a block is lua, c, sh, fennel, teal, console or sql, not '$kind'"
    fi
  done < <(with_free_ports "$1")
  [ ! -d behaviors ] || dozor check behaviors/*.lua >"$work/check.log" 2>&1 || fail "a behaviour is not valid"
}

export CHECKOUT="$docs/.." # as extending.md tells its reader to
mkdir "$work/bin"
ln -s "$(realpath "$dozor")" "$work/bin/dozor"
PATH="$work/bin:$PATH"
pages=("${@:4}")
[ $# -gt 3 ] || mapfile -t pages < <(grep -LF -e '$POSTGRES' -e 'luarocks --' "$docs"/README.md "$docs"/*/*.md)
for page in "${pages[@]}"; do
  echo "$(basename "$page")"
  if grep -qF 'You need `python3`' "$page" && ! command -v python3 >/dev/null; then
    echo "  skipped: there is no python3"
    continue
  fi
  (trap end_children EXIT; check_page "$(realpath "$page")") || exit 1
done
