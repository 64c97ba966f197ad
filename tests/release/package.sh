#!/usr/bin/env bash
# package.sh [BUILD] - makes the Debian package of a build (build/release), installs it in a fresh Debian of this machine's release
# and tries it there: lintian, the program, a new project, its services, the README's cluster, the C library. Needs root, debootstrap,
# systemd-container, lintian, some minutes and 1 GB; see debian_root.sh for its settings.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/debian_root.sh"
build="$(cd "${1:-$source_dir/build/release}" && pwd)"

container=""
# With its first process all of them end; nspawn alone would leave them running.
stop_container() {
  if [ -n "$container" ]; then kill -KILL $(pgrep -P "$container") "$container" 2>/dev/null || true; fi
  wait "$container" 2>/dev/null || true
  container=""
}

make_root "$(source /etc/os-release && echo "$VERSION_ID")"
trap 'stop_container; remove_root' EXIT

step "the package"
(cd "$build" && quietly cpack -G DEB -B "$work/package")
cp "$work"/package/*.deb "$root/tmp/dozor.deb"
quietly lintian --fail-on error "$root/tmp/dozor.deb"
install_inside /tmp/dozor.deb systemd-sysv dbus man-db
for library in LuaJIT luv lua-cjson llhttp yyjson; do
  grep -q "dozor contains $library," "$root/usr/share/doc/dozor/copyright" || fail "the licence of $library is missing"
done

step "the program and a new project"
inside dozor --version
inside sh -ec 'man dozor | grep -q "dozor new NAME"'
inside bash -ec 'source /usr/share/bash-completion/completions/dozor
  COMP_WORDS=(dozor ne) COMP_CWORD=1 && _dozor && [ "${COMPREPLY[*]}" = new ]
  COMP_WORDS=(dozor test --fi) COMP_CWORD=2 && _dozor && [ "${COMPREPLY[*]}" = --filter ]'
inside sh -ec 'cd /tmp && dozor new shop && cd shop && dozor check cluster.lua behaviors/*.lua && dozor test'
inside sh -ec 'diff -r /usr/share/dozor/lua/dozor/_meta /tmp/shop/dozor-types'
inside test ! -e /usr/share/dozor/lua/dozor/_meta/core.lua

step "the project's unit, and the package's with a config and with a script, under a systemd of its own"
inside sh -ec 'mkdir -p /etc/shop /etc/dozor/script && cp -r /tmp/shop /etc/dozor/shop && cp -r /tmp/shop /opt/shop
  cp /tmp/shop/shop.service /etc/systemd/system && od -An -N16 -tx1 /dev/urandom | tr -d " " >/etc/shop/secret
  sed -i "s/8080/8081/; s/9464/9465/" /opt/shop/cluster.lua
  printf "%s\n" "DOZOR_COMMAND=up --node b" DOZOR_FILE=cluster.lua NODES=b@127.0.0.1:4370 >/etc/dozor/shop/options
  echo "require(\"dozor\").supervisor.start { children = { { id = \"a\", behavior = \"cache\" } } }" >/etc/dozor/script/main.lua'
inside systemd-analyze verify dozor@shop.service shop.service
inside systemctl enable dozor@shop dozor@script shop
systemd-nspawn --private-network --quiet --register=no --keep-unit --boot --directory="$root" >"$work/boot.log" 2>&1 </dev/null &
container=$!
booted() { nsenter --target "$(pgrep -P "$container")" --all /usr/bin/env -i PATH=/usr/bin:/bin "$@"; }
are_active() { [ "$(booted systemctl is-active dozor@shop dozor@script shop 2>/dev/null | grep -cx active)" = 3 ]; }
for _ in $(seq 100); do
  if are_active; then break; fi
  sleep 0.3
done
are_active || { booted journalctl --no-pager -u 'dozor@*' -u shop; exit 1; }
[ "$(booted dozor status | grep -c "^healthy")" = 3 ] || { booted dozor status; exit 1; }
booted sed -i 's/idle_timeout_ms = 600000/idle_timeout_ms = 500000/' /opt/shop/behaviors/pages.lua /etc/dozor/shop/behaviors/pages.lua
for unit in shop dozor@shop dozor@script; do
  booted systemctl reload "$unit" || { booted journalctl --no-pager -u "$unit"; exit 1; }
done
for node in a b; do
  [ "$(booted dozor reload --dry-run --node "$node")" = "nothing has changed; no children were restarted" ] || fail "the unit of $node has not reloaded it"
done

step "the README's cluster"
cp "$source_dir/README.md" "$source_dir/tests/release/readme_cluster.sh" "$root/opt/"
quietly booted /opt/readme_cluster.sh /opt/README.md
stop_container

step "the C library"
install_inside gcc libc6-dev pkg-config libuv1-dev libssl-dev
cp "$source_dir/examples/embed/main.c" "$source_dir/examples/embed/greeter.lua" "$root/tmp/"
inside sh -ec 'cd /tmp && cc main.c -o embed $(pkg-config --cflags --libs dozor) && ./embed .'

step "and it goes without a trace"
inside apt-get purge -y -qq dozor >/dev/null 2>&1
inside sh -ec '! command -v dozor && ! test -e /usr/share/dozor'
echo "PASSED"
