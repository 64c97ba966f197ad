#!/usr/bin/env bash
# in_container.sh MB COMMAND... - runs the command as if its control group allowed MB MiB and no swap, and keeps the
# pid. Nothing enforces that limit. The files are in a mount namespace of the command's own, which needs root.
set -euo pipefail
[ "$1" = --inside ] || exec unshare --mount "$BASH" "$0" --inside "$@"

root=/sys/fs/cgroup
mount -t tmpfs none "$root"
mkdir "$root/memory"
echo $(($2 << 20)) | tee "$root"/{memory.max,memory/memory.limit_in_bytes} >"$root/memory/memory.memsw.limit_in_bytes"
echo 0 >"$root/memory.swap.max"
exec "${@:3}"
