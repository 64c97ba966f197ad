#!/usr/bin/env bash
# on_machine.sh [--share PATH]... DISK COMMAND... - runs the command as if on a machine of its own, and keeps the pid. Needs root,
# or a user namespace. The caller provides the machine's network.
#
# The directory DISK becomes /tmp, which hides the test's files and the disks of the other machines. The working directory is
# /tmp/project, the home directory /tmp/home and the runtime directory /tmp/run, so every machine has the same paths but its
# own files. The host name is the last part of DISK. Commands with the same DISK run on the same machine.
#
# --share keeps a file or directory visible under its usual path, like a network volume. A program that the command names is
# shared too, because it may have been built below /tmp.
set -euo pipefail
[ "$1" = --inside ] || exec unshare --mount --uts "$BASH" "$0" --inside "$@"
shift

shared=()
while [ "$1" = --share ]; do
  shared+=("$2")
  shift 2
done
disk="$1"
shift

# A program may need the libraries beside it, so its whole directory in /tmp is shared.
for word in "$@"; do
  if [[ -f $word && -x $word && $word =~ ^/tmp/[^/]+ ]]; then shared+=("${BASH_REMATCH[0]}"); fi
done

for path in "${shared[@]}"; do
  [[ $path == /tmp/* ]] || continue
  mount_point="$disk/${path#/tmp/}"
  if [ -d "$path" ]; then mkdir -p "$mount_point"; else mkdir -p "${mount_point%/*}" && : >>"$mount_point"; fi
  mount --bind "$path" "$mount_point"
done

(umask 077 && mkdir -p "$disk"/{project,home,run})
mount --rbind "$disk" /tmp
hostname "${disk##*/}"
cd /tmp/project
exec env -u TMPDIR HOME=/tmp/home XDG_RUNTIME_DIR=/tmp/run "$@"
