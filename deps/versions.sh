# shellcheck shell=bash disable=SC2034
# The pinned versions of the libraries that are built into dozor and its release archive.

# Files in the pool of a Debian mirror, as NAME SHA-256 PATH. deps/fetch downloads them. Every build uses the first four, and
# the release archive also the others. A .dsc file has the hashes of its source package, which includes Debian's security fixes.
# Debian's source of llhttp needs Node.js to generate the C code, so the archive takes the static library.
debian_files="
luajit          fe0c0f354c8901028b5220e20ba098d4bbe1d14072cead8d866f3ea13c829bb5 l/luajit/luajit_2.1.0+openresty20260824.orig.tar.xz
luajit-fallback 99ad5fdfa85e08a291454f797f625fbb53f4d2129cac063922255a1fe34ccf1c l/luajit/luajit_2.1.0+openresty20250117.orig.tar.xz
lua-cjson       94f1fce36742cf00e99c5071b309b9f71e6e7daf60a7151f7bf4ac0a97259ac4 l/lua-cjson/lua-cjson_2.1.0+dfsg.orig.tar.gz
yyjson          ae6fde69a193e10afab426ef13f113d6903446405f9db9ee98bfb572bd6c961a y/yyjson/yyjson_0.10.0+ds.orig.tar.xz
curl            a559b829ff852b2ee1ac0e448b5d9c18e0f94875bc820d037609d4d807ac6f57 c/curl/curl_8.14.1-2+deb13u7.dsc
lua-compat53    1632e3e64c20f916160f0aad656e7e1b45d1f87b55e97f0a927a9cc315f6027f l/lua-compat53/lua-compat53_0.7-2.dsc
lua-luv         af61df39c3ba73ae6d00e832761245c46e78bc9edfe0196b7788cb04c6e3b7e4 l/lua-luv/lua-luv_1.48.0-2-3.dsc
postgresql      e406fdcde8e58a616e65b84237ca1f1d92605ad4c3fc5a5264815439b8fc1611 p/postgresql-17/postgresql-17_17.12-0+deb13u1.dsc
sqlite3         46e1eec171e11108fc436e45309b635b601029726b6ffd3bf435bb474e511638 s/sqlite3/sqlite3_3.46.1-7+deb13u2.dsc
llhttp-amd64    c018069b22f5d53ac630bdc360d6c8bc7df78626cfb22276cbfb280aa64ac4b6 n/node-undici/libllhttp-dev_9.2.1~7.3.0+dfsg1+~cs24.12.11-1_amd64.deb
llhttp-arm64    7415055a32bf90e71b63782876792a7ac10c0163b14625d2e735ed151d970361 n/node-undici/libllhttp-dev_9.2.1~7.3.0+dfsg1+~cs24.12.11-1_arm64.deb
"

# The same versions from their authors, because Debian withdraws a file once it has been superseded: NAME SHA-256 URL PATH...
# These archives are generated on request, so the hash covers the contents of the listed paths (see hash_files in deps/fetch).
upstream_files="
luajit    7ee4ec8613df3f832e4225b5167c0f14ea55d3f8da89bdcc5f6566c65ce5bbbe https://github.com/openresty/luajit2/archive/refs/tags/v2.1-20260824.tar.gz COPYRIGHT .relver dynasm src
lua-cjson 2fa0a178840d22551e9da7dd3e26852eeec22d3ad851f5200365456f4b22f064 https://github.com/mpx/lua-cjson/archive/refs/tags/2.1.0.tar.gz LICENSE lua_cjson.c fpconv.c fpconv.h strbuf.c strbuf.h
yyjson    4763df98aa7919a120ac49d8d987ab512092c0a45b3d912bc5ef26e9d2fe289e https://github.com/ibireme/yyjson/archive/refs/tags/0.10.0.tar.gz LICENSE src
"

# The oldest glibc on which the archive runs.
glibc=2.28

# From conda-forge, for the machine that builds the archive. Each name gets the suffix of the target, such as _linux-64.
toolchain=(gcc_impl=15.2.0 binutils_impl=2.45.1 "sysroot=$glibc")

# From conda-forge, for the archive.
binaries=(openssl=3.6.5 libuv=1.52.1 libzlib=1.3.2 zlib=1.3.2 libgcc=15.2.0 tzdata=2026c)
