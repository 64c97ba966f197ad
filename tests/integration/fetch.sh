#!/usr/bin/env bash
# fetch.sh - deps/fetch and deps/luajit/build, with a mirror and an upstream that are local folders.
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cp -r "$(dirname "${BASH_SOURCE[0]}")/../../deps" "$work/deps"
rm "$work"/deps/luajit/{,2025/}*.patch
touch "$work"/deps/luajit/{,2025/}empty.patch
export DOZOR_CACHE="$work/cache" DEBIAN_MIRROR="file://$work/mirror"
pool="$work/mirror/pool/main/l"

# make_source NAME VERSION: a miniature of LuaJIT's source, whose library contains its name.
make_source() {
  mkdir -p "$work/$1"/{src,dynasm}
  touch "$work/$1"/{COPYRIGHT,src/lua.h,src/vm.dasc}
  echo "$2" >"$work/$1/.relver"
  printf 'clean:\nlibluajit.a:\n\techo %s >$@\n' "$1" >"$work/$1/src/Makefile"
  tar -czf "$work/$1.tar.gz" -C "$work" "$1"
}
make_source pinned 1787558776
make_source fallback 1737090214
make_source forged 1787558776
make_source successor 1800000000
make_source ancient 1674086400

hash() { sha256sum "$@" | cut -c 1-64; }
contents="$(cd "$work/pinned" && sha256sum .relver COPYRIGHT src/Makefile src/lua.h src/vm.dasc | hash)"
write deps/versions.sh <<END
debian_files="
luajit $(hash "$work/pinned.tar.gz") l/pinned.tar.gz
luajit-fallback $(hash "$work/fallback.tar.gz") l/fallback.tar.gz"
upstream_files="luajit $contents file://$work/upstream.tar.gz COPYRIGHT .relver dynasm src"
END

# offer IN_POOL UPSTREAM: empties the cache, and puts these sources, or none, in the places of the pinned one.
offer() {
  rm -rf "$DOZOR_CACHE" "$pool" "$work/upstream.tar.gz"
  mkdir -p "$pool"
  cp "$work/fallback.tar.gz" "$pool/"
  [ "$1" = none ] || cp "$work/$1.tar.gz" "$pool/pinned.tar.gz"
  [ "$2" = none ] || cp "$work/$2.tar.gz" "$work/upstream.tar.gz"
}

builds() {
  run 0 "$work/deps/luajit/build"
  [ "$(cat "$(cat "$work/out.log")/lib/libluajit.a")" = "$1" ] || fail "the $1 source was not built"
}

the_pinned_source_comes_from_the_mirror_or_else_from_upstream() {
  offer pinned none
  builds pinned
  offer none pinned
  builds pinned
}

the_fallback_is_announced_and_lasts_only_while_the_pinned_source_is_missing() {
  offer none none
  builds fallback
  expect err "using Debian 13's older LuaJIT"
  cp "$work/pinned.tar.gz" "$pool/"
  builds pinned
}

a_file_with_another_hash_is_not_used() {
  offer forged forged
  builds fallback
  expect err "did NOT match"
  expect err "does not have the pinned contents"
}

a_copy_of_the_pinned_files_replaces_the_mirror() {
  offer pinned none
  builds pinned # an unpacked source in the cache must not make --to skip the download
  run 0 "$work/deps/fetch" --to "$work/copy" luajit
  offer none none
  DEBIAN_MIRROR="file:$work/copy" builds pinned
}

only_the_pinned_file_of_the_mirror_is_copied() {
  offer forged pinned
  run 1 "$work/deps/fetch" --to "$work/refused" luajit
  expect err "did NOT match"
  [ ! -e "$work/refused" ] || fail "a file with another hash was copied"
}

an_older_checkout_is_refused() {
  run 1 "$work/deps/luajit/build" --source "$work/ancient"
  expect err "January 2025 or later"
}

# offer_successor: the mirror's testing suite has a later version than the pin. Its index has no signature.
offer_successor() {
  local index="$work/mirror/dists/testing/main/source" file=luajit_3.orig.tar.gz
  offer none none
  mkdir -p "$index"
  cp "$work/successor.tar.gz" "$pool/$file"
  printf 'Package: luajit\nBinary: luajit\nVersion: 3-1\nDirectory: pool/main/l\nChecksums-Sha256:\n %s %s %s\n' \
    "$(hash "$pool/$file")" "$(stat -c %s "$pool/$file")" "$file" >"$index/Sources"
}

trust_the_mirror() {
  write apt.conf <<<'Acquire::AllowInsecureRepositories "true"; APT::Get::AllowUnauthenticated "true";'
  export APT_CONFIG="$work/apt.conf"
}

source_is() { grep -q "echo $1 " "$(cat "$work/out.log")/src/Makefile" || fail "the $1 source is not in use"; }

the_mirrors_version_is_announced_and_lasts_only_while_the_pinned_source_is_missing() {
  offer_successor
  trust_the_mirror
  run 0 "$work/deps/fetch" --or-any luajit
  expect err "using the mirror's luajit_3.orig.tar.gz"
  source_is successor
  run 1 "$work/deps/fetch" luajit # as scripts/release calls it
  cp "$work/pinned.tar.gz" "$pool/"
  run 0 "$work/deps/fetch" --or-any luajit
  source_is pinned
}

the_mirrors_version_needs_a_signed_index_and_its_hash() {
  offer_successor
  run 1 "$work/deps/fetch" --or-any luajit
  expect err "cannot fetch another version of luajit"
  trust_the_mirror
  cp "$work/ancient.tar.gz" "$pool/luajit_3.orig.tar.gz"
  run 1 "$work/deps/fetch" --or-any luajit
}

with_apt=()
if command -v apt-get >/dev/null; then
  with_apt=(the_mirrors_version_is_announced_and_lasts_only_while_the_pinned_source_is_missing
    the_mirrors_version_needs_a_signed_index_and_its_hash)
fi

run_tests \
  "${with_apt[@]}" \
  the_pinned_source_comes_from_the_mirror_or_else_from_upstream \
  the_fallback_is_announced_and_lasts_only_while_the_pinned_source_is_missing \
  a_file_with_another_hash_is_not_used \
  a_copy_of_the_pinned_files_replaces_the_mirror \
  only_the_pinned_file_of_the_mirror_is_copied \
  an_older_checkout_is_refused
