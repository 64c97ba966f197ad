#!/usr/bin/env bash
# abi.sh CC SOURCE_DIR [--write] - checks with abidiff that dozor.h keeps the binary interface in abi_baseline.txt, which is
# an earlier dozor.h without its comments. New names pass. After adding a field to a struct that begins with `size`, and
# at each release, update the baseline with --write.
#
# Both headers are compiled here, so the baseline depends on no compiler, processor or version of libabigail.
set -euo pipefail
cc="$1" header="$2/core/include/dozor.h" baseline="$2/tests/lint/abi_baseline.txt"
if [ "${3:-}" = --write ]; then
  perl -0pe 's{ */\*.*?\*/}{}gs; s/\n\s*\n/\n/g' "$header" >"$baseline"
  exit
fi
command -v abidiff >/dev/null || { echo "skipped: abidiff is not installed (Debian: abigail-tools)"; exit 77; }
work="$(mktemp -d)"
trap 'rm -r "$work"' EXIT

# A variable for each name of the baseline. That of a constant is an array, whose length depends on the value.
{
  grep -oP '^DZ_API [^(]*\K\bdz_\w+(?=\()' "$baseline" | sed 's/.*/__typeof__(&) *abi_&;/'
  grep -oP '^#define \KDZ_(?!VERSION)\w+(?= +[0-9(U])|\bDZ_\w+(?= =|,| *\}| *$)' "$baseline" | grep -vx DZ_API | sort -u |
    sed 's/.*/char abi_&[(uint64_t)(&) % 65521 + 1];/'
} >"$work/names.c"

compile() { "$cc" -g -shared -fPIC -include "$1" "$work/names.c" -o "$work/$2.so"; }
compare() { abidiff --leaf-changes-only "$work/baseline.so" "$work/current.so"; }

compile "$baseline" baseline
for change in 's/reserved\[3\]/reserved[4]/' 's/uint64_t timeout_ms,/uint32_t timeout_ms,/' 's/= -67,/= -167,/'; do
  sed "$change" "$header" >"$work/planted.h"
  compile "$work/planted.h" current
  if compare >/dev/null; then
    echo "the check has missed the planted change $change"
    exit 1
  fi
done
compile "$header" current
compare
echo "abi: $(wc -l <"$work/names.c") names are unchanged"
