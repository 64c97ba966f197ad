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
sqlite3         777dcd95dd918525202b89b02f9f1f1e3e1d80e2d39cdec2841b38268069c21d s/sqlite3/sqlite3_3.53.4-2.dsc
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

# The oldest glibc on which the archive runs. It is the version of the sysroot packages below.
glibc=2.28

# Packages of conda-forge, as GROUP SHA-256 PATH. The binaries go into the archive. A toolchain is gcc_impl, binutils_impl and
# sysroot with all their dependencies. Nothing else is installed. packaging/README.md explains how to update these lines.
conda_files="
binaries-amd64 e031634c3a928f9594eba868bc46ef5230d6571a364a0c63215b06c4563bfcea linux-64/libgcc-16.2.0-ha9f2e26_7.conda
binaries-amd64 67761d0206f84140047a367eaf9befe03a7e157a29ee25aee0047b40801cc6b6 linux-64/libuv-1.52.1-h280c20c_1.conda
binaries-amd64 eb8a0db0aa570124f7d2a93d7c7f596e3390df5e047818d873baad32985fc736 linux-64/libzlib-1.3.2-h25fd6f3_3.conda
binaries-amd64 9c1533f1cf784f0e250919c0c9762d0b0e6bc727a79290ffb7cea1ceca1d038c linux-64/openssl-3.6.5-h781a0a9_0.conda
binaries-amd64 b928c30ddcb0e3f544c6eade8352737e6e610e263276b90232db6a578ef899d8 noarch/tzdata-2026c-h151e31d_0.conda
binaries-amd64 16080a1c7724f7d25727cdc23c7658e0cec2db52448c1dc0c33467ee2c6e1c62 linux-64/zlib-1.3.2-h25fd6f3_3.conda

binaries-arm64 eae7a3449d5a3b5351c5427137c076cc3fc826645c7bfc42dc10772b783826f1 linux-aarch64/libgcc-16.2.0-h205dda4_7.conda
binaries-arm64 52f4bc6e340bde53bfe38e45f6cb1080a2d5f8891da9a647087f7cc6a6edfc22 linux-aarch64/libuv-1.52.1-h80f16a2_1.conda
binaries-arm64 76efa6cc9d7e6f5ee3bbca0939f64054af2bdfb3c3632531f8e633cf6c2ea41e linux-aarch64/libzlib-1.3.2-hdc9db2a_3.conda
binaries-arm64 238136f1df197ecd89bafd728a34d0642176f3170423d13d8276746d675a9485 linux-aarch64/openssl-3.6.5-he6ad1d5_0.conda
binaries-arm64 b928c30ddcb0e3f544c6eade8352737e6e610e263276b90232db6a578ef899d8 noarch/tzdata-2026c-h151e31d_0.conda
binaries-arm64 3f3c296477cf26474660942f4d8ec104a8eee2cb1abc7c5bfec9ac1102c66451 linux-aarch64/zlib-1.3.2-hdc9db2a_3.conda

toolchain-amd64 1dd3fffd892081df9726d7eb7e0dea6198962ba775bd88842135a4ddb4deb3c9 linux-64/_openmp_mutex-4.5-20_gnu.conda
toolchain-amd64 98f9ddc6dc5d56a824b7eaea5bab6ad4bb47642288fc70d6b1b4024ac39d5595 linux-64/binutils_impl_linux-64-2.46.1-default_hfdba357_103.conda
toolchain-amd64 14acaa661e4c4ef6c65606612b8b08f8f079c6a9e6da3ffcb77056685c675651 linux-64/gcc_impl_linux-64-16.2.0-h9891192_7.conda
toolchain-amd64 41557eeadf641de6aeae49486cef30d02a6912d8da98585d687894afd65b356a noarch/kernel-headers_linux-64-4.18.0-he073ed8_9.conda
toolchain-amd64 901649b1edbe841fd4ee7e2d491a05184ed540eb01cdae506872f344babc1d28 linux-64/ld_impl_linux-64-2.46.1-default_hbd61a6d_103.conda
toolchain-amd64 e031634c3a928f9594eba868bc46ef5230d6571a364a0c63215b06c4563bfcea linux-64/libgcc-16.2.0-ha9f2e26_7.conda
toolchain-amd64 f1e7465f6b53f89b325e441c30ad7b19407b051eca556b6d0386ec05513b8e76 noarch/libgcc-devel_linux-64-16.2.0-he3ce08f_107.conda
toolchain-amd64 92a0bb350c7be6a4eedcb4e111c60aefd176018e6b1c009a6e025dbe9bbcd758 linux-64/libgomp-16.2.0-he0feb66_7.conda
toolchain-amd64 e383569c331239308a8663facb76208fc0e141131ff3d17c1c2e50f34716a5a9 linux-64/libsanitizer-16.2.0-h3048135_7.conda
toolchain-amd64 fa7018298629fc429971fffd6ecba3d27a7b02e4e890d6a93ea01ffebe8cb745 linux-64/libstdcxx-16.2.0-h934c35e_7.conda
toolchain-amd64 ebbad84bdebd8a9964020d74dcce0f211f1431878c66326f6115dcb59e4c3469 noarch/libstdcxx-devel_linux-64-16.2.0-h86e191b_107.conda
toolchain-amd64 eb8a0db0aa570124f7d2a93d7c7f596e3390df5e047818d873baad32985fc736 linux-64/libzlib-1.3.2-h25fd6f3_3.conda
toolchain-amd64 c47299fe37aebb0fcf674b3be588e67e4afb86225be4b0d452c7eb75c086b851 noarch/sysroot_linux-64-2.28-h4ee821c_9.conda
toolchain-amd64 b928c30ddcb0e3f544c6eade8352737e6e610e263276b90232db6a578ef899d8 noarch/tzdata-2026c-h151e31d_0.conda
toolchain-amd64 47d682b9f6d6ec9eb1a6e6c3e75ea6273e899e78fb7fc59f81d39745009fbc60 linux-64/zstd-1.5.7-hb78ec9c_7.conda

toolchain-arm64 5a9d58f2f7cb2066e64fda3ba6e352ae947d0be25774d6270cb9dc98f00be821 linux-64/binutils_impl_linux-aarch64-2.45.1-default_hc5fa074_102.conda
toolchain-arm64 14f940aaa8f94c76d6d88cd8adafffe21a7437078d408189d1a60e474c0e0650 linux-64/gcc_impl_linux-aarch64-15.2.0-hc3a4549_18.conda
toolchain-arm64 5d224bf4df9bac24e69de41897c53756108c5271a0e5d2d2f66fd4e2fbc1d84b noarch/kernel-headers_linux-aarch64-4.18.0-h05a177a_9.conda
toolchain-arm64 68ca2efa29a437a2a7228e3675d006b79fe8275b12ffcd2b9800e602a321f728 linux-64/ld_impl_linux-aarch64-2.45.1-default_h27e1c4c_102.conda
toolchain-arm64 6b9201d9db206c9e0769861e350dd300e1cf440942f6f22c513b9dbc075ad728 noarch/libgcc-devel_linux-aarch64-15.2.0-h8a1c250_18.conda
toolchain-arm64 9f940b0a86227838b3bacbca42058700306ab3b0db9c24558b4d2e33781b954b noarch/libstdcxx-devel_linux-aarch64-15.2.0-h3c77fe8_18.conda
toolchain-arm64 eb8a0db0aa570124f7d2a93d7c7f596e3390df5e047818d873baad32985fc736 linux-64/libzlib-1.3.2-h25fd6f3_3.conda
toolchain-arm64 1bd2db6b2e451247bab103e4a0128cf6c7595dd72cb26d70f7fadd9edd1d1bc3 noarch/sysroot_linux-aarch64-2.28-h585391f_9.conda
toolchain-arm64 b928c30ddcb0e3f544c6eade8352737e6e610e263276b90232db6a578ef899d8 noarch/tzdata-2026c-h151e31d_0.conda
toolchain-arm64 47d682b9f6d6ec9eb1a6e6c3e75ea6273e899e78fb7fc59f81d39745009fbc60 linux-64/zstd-1.5.7-hb78ec9c_7.conda
"

# The licence of each library in the archive, for its SBOM: NAME SPDX-EXPRESSION.
licences="
curl         curl
libgcc       GPL-3.0-only WITH GCC-exception-3.1
libuv        MIT
libzlib      Zlib
llhttp       MIT
lua-cjson    MIT
lua-compat53 MIT
lua-luv      Apache-2.0
luajit       MIT
openssl      Apache-2.0
postgresql   PostgreSQL
sqlite3      blessing
tzdata       LicenseRef-Public-Domain
yyjson       MIT
zlib         Zlib
"
