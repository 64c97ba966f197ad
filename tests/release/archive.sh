#!/usr/bin/env bash
# archive.sh amd64|arm64 - runs the archive that scripts/release has built, in a root that has only the oldest supported glibc and a
# static BusyBox. It compiles its C code with the toolchain that scripts/release has left in build/archive.
# Needs root and the packages busybox-static, gdb-multiarch, iproute2, openssl and postgresql.
# For arm64, it also needs qemu-user-static and Linux 6.7.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/release_archive.sh"
source "$source_dir/deps/versions.sh"
# The servers get a network of their own, and every process and mount ends with the test.
[ $$ = 1 ] || exec unshare --mount --net --pid --mount-proc --kill-child "$BASH" "$0" "$@"
ip link set lo up

arch="${1:-}"
unpack_archive "$arch"
processor="$([ "$arch" = amd64 ] && echo x86_64 || echo aarch64)"
tools="$source_dir/build/archive/$arch/tools"
cc="$tools/bin/$processor-conda-linux-gnu-gcc"
root="$work/root"
prefix="/any where/dozor"

make_root() {
  local sysroot="$tools/$processor-conda-linux-gnu/sysroot" name
  mkdir -p "$root"/{bin,lib64,etc,dev,proc,run,tmp,work,"any where"}
  cp -L "$sysroot"/lib64/{ld-linux-*,lib{c,dl,m,pthread,resolv,rt,util,nss_files}}.so.[0-9] "$root/lib64/"
  ln -s lib64 "$root/lib"
  cp "$(command -v busybox)" "$root/bin/"
  for name in $(busybox --list | grep -vx busybox); do ln -s busybox "$root/bin/$name"; done
  echo "127.0.0.1 localhost" >"$root/etc/hosts"
  echo "root:x:0:0::/:/bin/sh" >"$root/etc/passwd"
  printf "hosts: files\npasswd: files\n" >"$root/etc/nsswitch.conf"
  cp -a "$unpacked" "$root$prefix"
  ln -s "$prefix/bin/dozor" "$root/bin/dozor"
  cp -rL "$source_dir/tests" "$root/work/"
}

# inside [NAME=VALUE...] COMMAND...: runs a command in the root's /work. For arm64, a user namespace confines the registration of
# QEMU to that command.
inside() {
  local user=()
  [ "$arch" = amd64 ] || user=(--map-root-user)
  timeout 600 unshare "${user[@]}" --mount bash -ec '
    root="$1" arch="$2"
    shift 2
    mount --rbind /dev "$root/dev"
    mount --rbind /proc "$root/proc"
    if [ "$arch" = arm64 ]; then
      mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
      grep "^:" /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
    fi
    exec unshare --root "$root" --wd /work /bin/env -i PATH=/bin "$@"' inside "$root" "$arch" "$@" </dev/null
}

# lua <CODE: runs a script in the root.
lua() {
  { echo 'local dozor = require "dozor"'; cat; echo 'dozor.shutdown()'; } >"$root/work/script.lua"
  inside dozor run --log-level warn script.lua
}

spec() {
  quietly inside "POSTGRES=${POSTGRES:-}" PGPASSWORD=secret dozor run --log-level off "${@:2}" tests/spec/run.lua "tests/spec/$1_spec.lua"
}

# rejects MESSAGE COMMAND...: the check rejects an archive that the command has changed.
rejects() {
  rm -rf "$work/changed"
  cp -a "$unpacked" "$work/changed"
  (cd "$work/changed" && "${@:2}")
  tar -C "$work" -cf - changed | gzip -1 >"$work/changed.tar.gz"
  fails_with "$1" "$source_dir/packaging/archive/check" "$work/changed.tar.gz"
}

step "the contents"
sbom="$unpacked/share/doc/dozor/sbom.cdx.json"
quietly "$source_dir/packaging/archive/check" "$archive"
for library in LuaJIT luv lua-cjson llhttp yyjson curl postgresql openssl libuv lua-compat53 sqlite3 zlib libgcc tzdata; do
  grep -A 12 -E "^===== .* contains ${library}[-0-9]*," "$unpacked/share/doc/dozor/copyright" | sed -n '2,/^===== /p' |
    grep -v '^===== ' | grep . >/dev/null || fail "the licence of $library is missing"
  pin="$(jq -er --arg name "${library,,}" '.components[] | select(.name == ($name, "lua-" + $name))
    | "\(.hashes[0].content) \(.properties[0].value)"' "$sbom")" || fail "the SBOM lacks $library"
  grep -qF " $pin" <<<"$debian_files$conda_files" || fail "the SBOM has '$pin', which is not a pin"
done
openssl_version="$(jq -r '.components[] | select(.name == "openssl").version' "$sbom")"
prints "^OpenSSL $openssl_version " strings "$unpacked/lib/dozor/libcrypto.so.3"

step "a package of conda-forge is installed only if it has the pinned hash"
read -r _ hash path < <(grep "^binaries-$arch .*/libzlib-" <<<"$conda_files")
install -D "$(find "$source_dir/build/archive/downloads" -name "${path#*/}" -print -quit)" "$work/mirror/conda-forge/$path"
cp "$source_dir/deps/conda" "$work/"
install_pin() {
  echo "conda_files='test $1 $path'" >"$work/versions.sh"
  rm -rf "$work/installed"
  MAMBA_CHANNEL_ALIAS="file://$work/mirror" CONDA_PKGS_DIRS="$work/packages" "$work/conda" test "$work/installed"
}
quietly install_pin "$hash"
fails_with "SHA256 doesn't match" install_pin "$(rev <<<"$hash")"
fails_with "must be 64 hexadecimal digits" install_pin "${hash:1}"

step "gdb finds the debug symbols by build id"
unpack_symbols
# has_line FILE FUNCTION SOURCE
has_line() {
  local gdb=(gdb-multiarch -nx -batch -ex "info line $2" "$unpacked/$1")
  prints "No line number information|not defined|No symbol table" "${gdb[@]}" -ex echo
  prints "^Line [0-9]+ of \".*$3\".* <$2" "${gdb[@]}" -iex "set debug-file-directory $work/debug"
}
for file in bin/dozor lib/libdozor.so; do
  has_line "$file" dz_host_start core/api/host.c
  has_line "$file" lj_gc_fullgc lj_gc.c
done
has_line lib/dozor/libcurl.so.4 curl_multi_cleanup multi.c
has_line lib/dozor/libpq.so.5 PQconnectPoll fe-connect.c
has_line lib/dozor/libsqlite3.so.0 sqlite3_config sqlite3.c

step "the check of the archive"
rejects "needs glibc 2\.[3-9]" cp /bin/ls bin/
rejects "libcurl.so.4 needs libz.so.1" rm lib/dozor/libz.so.1
rejects "/home/builder, which is outside" patchelf --add-rpath /home/builder bin/dozor
rejects "the limit is 15000000" dd if=/dev/urandom of=padding bs=1M count=15 status=none

step "the bare root"
make_root
prints "release version $glibc" inside /lib64/libc.so.6

step "LD_LIBRARY_PATH does not replace the bundled libraries"
mkdir "$root/decoys"
for library in "$unpacked"/lib/dozor/*; do echo "not a library" >"$root/decoys/${library##*/}"; done
prints "^dozor [0-9]" inside LD_LIBRARY_PATH=/decoys dozor --version

step "addr2line resolves the frames of a crash report"
fails_with "fatal signal SIGABRT" lua <<<'local ffi = require "ffi" ffi.cdef "void abort(void);" ffi.C.abort()'
mapfile -t frames < <(sed -n 's/^    .*dozor+//p' "$work/quiet.log")
prints "^( \(inlined by\) )?thread_main at .*core/.*\.c:[1-9]" "${cc%gcc}addr2line" -fip -e "$(symbols_of bin/dozor)" "${frames[@]}" </dev/null
expect_output "lj_ccall_func at .*lj_ccall\.c:[1-9]"

step "the demo"
small=()
[ "$arch" = amd64 ] || small=(METERS=300)
prints "The sums are equal" inside PAUSE_MS=0 "${small[@]}" dozor up --store dozor-state \
  "$prefix/share/doc/dozor/examples/meters/cluster.lua"

step "the README's cluster"
cp "$source_dir/README.md" "$root/work/"
quietly inside tests/release/readme_cluster.sh README.md

step "a new project, and SQLite"
quietly inside sh -ec 'dozor new shop && cd shop && dozor test'
spec store --store sqlite-store

step "PostgreSQL, with TLS and a password"
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \
  -keyout "$work/server.key" -out "$work/server.crt" 2>/dev/null
cp "$work/server.crt" "$root/work/"
postgres="$(find /usr/lib/postgresql -name initdb -printf '%h\n' | sort -V | tail -n 1)"
install -d -o nobody "$work/postgres"
as_nobody() { (cd / && setpriv --reuid nobody --regid nogroup --clear-groups "$@"); }
echo secret >"$work/password"
quietly as_nobody "$postgres/initdb" -D "$work/postgres" -U dozor -A scram-sha-256 --pwfile "$work/password" --no-sync
install -o nobody -m 600 "$work"/server.{key,crt} "$work/postgres/"
quietly as_nobody "$postgres/pg_ctl" -D "$work/postgres" -w -l "$work/postgres/log" -o "-c ssl=on -k $work/postgres" start
POSTGRES="postgresql://dozor@/postgres?sslmode=verify-full&sslrootcert=/work/server.crt&host=localhost"
spec store --store "$POSTGRES" --store-connections 1
# The client's spec receives results of up to 1 GB within time limits that QEMU cannot keep.
[ "$arch" = arm64 ] || spec postgres

step "HTTPS, with the CA certificates of each family of distributions"
openssl s_server -accept 127.0.0.1:443 -cert "$work/server.crt" -key "$work/server.key" -www -quiet </dev/null &>/dev/null &
eventually bash -c ': </dev/tcp/127.0.0.1/443'
request() { lua <<<'print("status " .. dozor.http.request("https://localhost/").status)'; }
fails_with "/etc/ssl/certs/ca-certificates.crt" request
for bundle in ssl/certs/ca-certificates.crt pki/ca-trust/extracted/pem/tls-ca-bundle.pem ssl/ca-bundle.pem ssl/cert.pem; do
  install -D "$work/server.crt" "$root/etc/$bundle"
  prints "status 200" request
  rm "$root/etc/$bundle"
done
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other -keyout /dev/null -out "$root/etc/ssl/cert.pem" 2>/dev/null
fails_with "self-signed certificate" request

step "time zones: the archive's, unless the system has the zone"
offset() { lua <<<'local zones = require "dozor.durable.zones"
  print("offset " .. zones.offset_at(zones.get("zone", "Europe/Prague"), 1814400000) / 3600)'; }
prints "offset 2$" offset
install -D "$unpacked/share/dozor/zoneinfo/UTC" "$root/usr/share/zoneinfo/Europe/London"
prints "offset 2$" offset
install -D "$unpacked/share/dozor/zoneinfo/Asia/Tokyo" "$root/usr/share/zoneinfo/Europe/Prague"
prints "offset 9$" offset

step "a C rock, built with LuaJIT's headers and with the archive's"
cat >"$work/rock.c" <<'END'
#include <lauxlib.h>
static int twice(lua_State *L) { lua_pushnumber(L, 2 * luaL_checknumber(L, 1)); return 1; }
int luaopen_rock(lua_State *L) { lua_pushcfunction(L, twice); return 1; }
END
# rock HEADERS DIRECTORY
rock() {
  mkdir -p "$root$2"
  quietly "$cc" -shared -fPIC -I"$1" "$work/rock.c" -o "$root$2/rock.so"
  prints "^42.*number expected" lua <<<'local twice = require "rock" print(twice(21), select(2, pcall(twice, {})))'
  rm "$root$2/rock.so"
}
rock "$unpacked/include/dozor" /work/lua_modules/lib/lua/5.1
rock "$source_dir/build/archive/$arch/sources/luajit/src" "/usr/lib/$processor-linux-gnu/lua/5.1"

step "a plug-in"
quietly "$cc" -shared -fPIC -I"$unpacked/include" "$source_dir/examples/plugin/words.c" -o "$root/work/words.so"
prints "words: 4" inside dozor run --plugin words.so "$prefix/share/doc/dozor/examples/plugin/main.lua"

step "the C library"
read -ra flags <<<"$(PKG_CONFIG_LIBDIR="$unpacked/lib/pkgconfig" pkg-config --cflags --libs dozor)"
quietly "$cc" "$source_dir/examples/embed/main.c" "${flags[@]}" -Wl,-rpath,"$prefix/lib" -o "$root/work/embed"
quietly inside ./embed "$prefix/share/doc/dozor/examples/embed"
echo "PASSED"
