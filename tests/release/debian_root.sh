# debian_root.sh - a fresh Debian in a chroot, for the scripts that try dozor on one. Source it; it needs root and debootstrap.
#   DEBIAN_MIRROR  the archive to install from (default: debootstrap's)
#   DOZOR_CACHE    keeps the base system and the downloaded packages between runs (default: ~/.cache/dozor)
#   KEEP=1         leaves the chroot on the disk and prints its path

source_dir="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
cache="${DOZOR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/dozor}"
source "$source_dir/deps/toolchain/path.sh"

step() { echo "== $*"; }

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# quietly COMMAND...: shows the command's output only if it fails.
quietly() {
  "$@" >"$work/quiet.log" 2>&1 || { tail -n 30 "$work/quiet.log" >&2; fail "$*"; }
}

remove_root() {
  if [ -n "${KEEP:-}" ]; then echo "the chroot is kept in $root"; else rm -rf --one-file-system "$work"; fi
}

# make_root 12|13: sets $root to a minimal installation of that release, and $work to the scratch directory around it.
make_root() {
  local suite
  case "$1" in
    12) suite=bookworm ;;
    13) suite=trixie ;;
    *) fail "the release of Debian must be 12 or 13, got '$1'" ;;
  esac
  [ "$(id -u)" = 0 ] && command -v debootstrap >/dev/null || fail "this script needs root and debootstrap"
  step "a fresh Debian $1"
  work="$(mktemp -d /var/tmp/dozor-debian.XXXXXX)"
  root="$work/root"
  trap remove_root EXIT
  downloads="$cache/debian-$1/downloads"
  local base="$cache/debian-$1/base.tar"
  mkdir -p "$downloads" "$root"
  if [ -f "$base" ]; then
    tar -xpf "$base" --numeric-owner -C "$root"
  else
    quietly debootstrap --variant=minbase "$suite" "$root" ${DEBIAN_MIRROR:+"$DEBIAN_MIRROR"}
    rm -f "$root"/var/cache/apt/archives/*.deb
    tar -cf "$base.$$" --one-file-system -C "$root" .
    mv "$base.$$" "$base"
  fi
  cp -L /etc/resolv.conf /etc/hosts "$root/etc/"
  # The chroot reaches its archive the way this machine does: through the same proxy, for example.
  apt-config dump Acquire | grep -E '^Acquire::(https?::|Check-)' >"$root/etc/apt/apt.conf.d/90network" || true
  echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
  # Installing a database must not start it: the chroot shares this machine's ports.
  printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
  chmod +x "$root/usr/sbin/policy-rc.d"
}

# Copies the working tree, without the files that git ignores, to /dozor in the chroot.
copy_source() {
  mkdir -p "$root/dozor"
  git -C "$source_dir" ls-files -z --cached --others --exclude-standard |
    tar -C "$source_dir" --null --ignore-failed-read -T - -cf - | tar -xf - -C "$root/dozor"
}

# inside [NAME=VALUE...] COMMAND...: runs a command in the chroot. Its mounts and processes end with it.
inside() {
  unshare --mount --pid --kill-child bash -ec '
    root="$1" downloads="$2"
    shift 2
    mount --bind "$root" "$root"
    mount -t proc proc "$root/proc"
    mount --rbind /sys "$root/sys"
    mount --rbind /dev "$root/dev"
    mount -t tmpfs tmpfs "$root/dev/shm"
    mount --bind "$downloads" "$root/var/cache/apt/archives"
    chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"
    exit # this shell stays the first process, which reaps orphans' inside "$root" "$downloads" "$@"
}

install_inside() {
  quietly inside apt-get update
  quietly inside apt-get install -y --no-install-recommends "$@"
}
