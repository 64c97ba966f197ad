#!/usr/bin/env bash
# cgroup.sh DOZOR [COMMAND...] - runs the loads of tests/integration/memory.sh under a real limit of cgroup v2, without
# swap and with it, and fails if the kernel kills a process. Debian's kernel runs under QEMU's software emulation, and
# sees this machine's files read-only. A COMMAND replaces the loads, and finds the group in $CGROUP.
# SWAP lists the values of memory.swap.max. ONLY and WORKERS go to memory.sh.
# Needs root, and Debian's qemu-system-x86, busybox-static and cpio. DOZOR must not be in /run or /var/tmp.
set -euo pipefail
dozor=$(realpath "${1:?usage: cgroup.sh DOZOR [COMMAND...]}")
shift
[ $# -gt 0 ] || set -- bash "$(realpath "$(dirname "$0")/../integration/memory.sh")" "$dozor"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

apt-cache depends --important --recurse linux-image-amd64 | grep -E '^linux-(image|binary|modules)' |
  xargs apt-get -qq download
for package in *.deb; do dpkg-deb -x "$package" kernel; done
modules=$(find kernel -type d -path '*/lib/modules/*' -prune)

mkdir -p guest/{bin,host,"lib/modules/${modules##*/}"}
cp "$(command -v busybox)" guest/bin/
find "$modules" -regextype egrep -regex '.*/(9p|9pnet|9pnet_virtio|netfs|fscache|virtio(_ring|_blk|_pci.*)?)\.ko.*' \
  -exec cp {} "guest/lib/modules/${modules##*/}" \;

cat >guest/init <<END
#!/bin/busybox sh
/bin/busybox --install -s /bin
depmod && modprobe -a virtio_pci virtio_blk 9pnet_virtio 9p
mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /host
mount -t proc proc /host/proc && mount -t sysfs sys /host/sys && mount -t devtmpfs dev /host/dev
mount -t cgroup2 cgroup /host/sys/fs/cgroup && mount -t tmpfs run /host/run && mount -t tmpfs tmp /host/var/tmp
ln -s /proc/self/fd /host/dev/fd
mkswap /host/dev/vda >/dev/null && swapon /host/dev/vda
exec switch_root /host /bin/bash "$work/inside"
END
cat >inside <<END
export PATH=/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/var/tmp DOZOR_TEST_TIME_SCALE=10 WORKERS=${WORKERS:-2} ONLY=${ONLY:-}
echo +memory >/sys/fs/cgroup/cgroup.subtree_control
for swap in ${SWAP:-0 32M}; do
  export CGROUP=/sys/fs/cgroup/swap-\$swap
  mkdir \$CGROUP && echo \$swap >\$CGROUP/memory.swap.max
  ${*@Q} </dev/null
  echo "swap \$swap: exit code \$?, \$(grep '^oom_kill ' \$CGROUP/memory.events)"
done
echo o >/proc/sysrq-trigger && sleep 60
END
chmod +x guest/init
(cd guest && find . | cpio -o -H newc --quiet) >initrd
truncate -s 256M swap

qemu-system-x86_64 -accel tcg -cpu max -smp 2 -m 2048 -nic none -display none -monitor none -serial stdio \
  -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
  -drive file=swap,format=raw,if=virtio -no-reboot -kernel "$(find kernel -type f -name 'vmlinuz*')" -initrd initrd \
  -append "console=ttyS0 quiet panic=-1 mitigations=off no_timer_check" </dev/null | tee guest.log
grep -q '^swap ' guest.log && ! grep '^swap ' guest.log | grep -qv 'exit code 0, oom_kill 0'
