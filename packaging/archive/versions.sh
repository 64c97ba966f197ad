# shellcheck shell=bash disable=SC2034
# The versions of everything that goes into the release archive; scripts/release reads this file.

# The oldest glibc on which the archive runs.
glibc=2.28

# From conda-forge, for the machine that builds. Each name gets the suffix of the target, such as _linux-64.
toolchain=(gcc_impl=15.2.0 binutils_impl=2.45.1 "sysroot=$glibc")

# From conda-forge, for the target.
binaries=(openssl=3.6.5 libuv=1.52.1 libzlib=1.3.2 zlib=1.3.2 libgcc=15.2.0 tzdata=2026c)

# Debian's source packages, which include its security fixes. Debian withdraws a version once it has been superseded.
suite=trixie
sources=(
  curl=8.14.1-2+deb13u7
  lua-cjson=2.1.0+dfsg-2.2
  lua-compat53=0.7-2
  lua-luv=1.48.0-2-3
  luajit=2.1.0+openresty20250117-2
  postgresql-17=17.12-0+deb13u1
  sqlite3=3.46.1-7+deb13u2
)
# Debian's source of llhttp needs Node.js to generate the C code, so this is its static library.
llhttp=libllhttp-dev=9.2.1~7.3.0+dfsg1+~cs24.12.11-1
