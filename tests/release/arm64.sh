#!/usr/bin/env bash
# arm64.sh [12|13] - cross-builds dozor in a fresh Debian (default: 13), boots that release's ARM64 kernel under
# qemu-system-aarch64, and runs the demo and some specs on it. qemu-user would not do: it hides the kernel's 48-bit addresses.
# Needs root, debootstrap and 3 GB; see debian_root.sh for its settings. METERS is the size of the demo (default: 300).
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/debian_root.sh"

cross_build() {
  step "the cross build"
  quietly inside sh -ec 'cd /dozor && scripts/setup --arm64 && . deps/toolchain/path.sh
    cmake --preset arm64 && cmake --build --preset arm64'
  ! grep -E 'warning:|CMake Warning' "$work/quiet.log" || fail "there were warnings"
}

# The kernel and BusyBox are only unpacked: installing them would run ARM64 programs.
unpack_kernel() {
  step "the kernel"
  install_inside qemu-system-arm cpio
  quietly inside bash -ec 'mkdir -p /unpacked && cd /unpacked
    apt-get download busybox-static:arm64 $(apt-cache depends --important --recurse linux-image-cloud-arm64:arm64 | grep -E "^linux-(image|binary)")
    for package in *.deb; do dpkg-deb -x "$package" .; done
    cp $(find boot usr/lib/modules -type f -name "vmlinuz*" | head -n 1) /kernel'
}

# The whole guest is an initramfs.
make_guest() {
  local guest="$root/guest"
  mkdir -p "$guest"/{bin,lib/aarch64-linux-gnu,proc,sys,dev,tmp,run,dozor}
  cp "$root/dozor/build/arm64/dozor" "$(find "$root/unpacked" -type f -path '*bin/busybox')" "$guest/bin/"
  cp -a "$root"/usr/lib/aarch64-linux-gnu/*.so.* "$guest/lib/aarch64-linux-gnu/"
  ln -sf aarch64-linux-gnu/ld-linux-aarch64.so.1 "$guest/lib/"
  cp -r "$root"/dozor/{examples,tests} "$guest/dozor/"
  cat >"$guest/init" <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc && mount -t sysfs sysfs /sys && mount -t devtmpfs dev /dev && ip link set lo up
uname -srm
cd /dozor
run() { "$@" </dev/null || { echo "exit code $?: $*"; poweroff -f; }; }
run grep -E '^[89a-f][0-9a-f]{11}-.*\[stack\]' /proc/self/maps # the addresses have 48 bits
run dozor up examples/meters/cluster.lua
spec() { run dozor run --log-level off $2 tests/spec/run.lua "tests/spec/$1_spec.lua"; }
for name in values process links supervisor; do spec "$name"; done
spec runaway "--workers 3 --max-turn-ms 300"
echo "the guest has passed"
poweroff -f
END
  chmod +x "$guest/init"
  inside sh -ec 'cd /guest && find . | cpio -o -H newc --quiet >/initrd'
}

# The kernel passes the parameters that it does not know to init, as its environment.
boot() {
  step "the demo and the specs"
  inside timeout --foreground 1800 qemu-system-aarch64 -M virt -cpu cortex-a72 -smp 2 -m 2048 -nic none -display none -monitor none \
    -serial stdio -no-reboot -kernel /kernel -initrd /initrd \
    -append "console=ttyAMA0 quiet panic=-1 METERS=${METERS:-300} PAUSE_MS=0" </dev/null | tee "$work/guest.log"
  grep -q "The sums are equal" "$work/guest.log" && grep -q "the guest has passed" "$work/guest.log" || fail "see above"
}

make_root "${1:-13}"
copy_source
cross_build
unpack_kernel
make_guest
boot
echo "PASSED"
