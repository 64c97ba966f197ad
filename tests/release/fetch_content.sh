#!/usr/bin/env bash
# fetch_content.sh - builds the project of docs/start/installing.md, which fetches this repository's HEAD from a git URL.
# That builds all of dozor.
root="$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)"
# shellcheck source=tests/integration/lib.sh
source "$root/tests/integration/lib.sh"

export XDG_RUNTIME_DIR="$work"

write_project() {
  sed -n '/^### Fetching dozor/,/^~~~$/p' "$root/docs/start/installing.md" |
    sed "1,/^~~~cmake/d; \$d; s| URL | file://$root |; s| COMMIT)| $(git -C "$root" rev-parse HEAD))|" >CMakeLists.txt
  cp "$root/examples/embed/main.c" "$root/examples/plugin/words.c" .

  # The project has targets with common names, and uses Lua's API through both of dozor's targets.
  cat >>CMakeLists.txt <<'CMAKE'
foreach(name lua embed yyjson llhttp cjson)
  add_custom_target(${name})
endforeach()
target_sources(app PRIVATE top.c)
target_sources(words PRIVATE top.c)
install(TARGETS app)
enable_testing()
CMAKE
  printf '#include <dozor/lua.h>\nint top(lua_State *L) { return lua_gettop(L); }\n' >top.c
}

a_project_fetches_dozor_for_a_program_and_a_plugin() {
  cd "$work" || exit 1
  write_project
  # shellcheck disable=SC2016
  cmake -B build -DCMAKE_BUILD_TYPE=Release -DCMAKE_INSTALL_RPATH='$ORIGIN/../lib' || fail "cannot configure"
  cmake --build build -j "$(nproc)" >build.out 2>&1 || fail "cannot build: $(tail -30 build.out)"

  run 0 ctest --test-dir build --show-only
  expect out "Total Tests: 0"
  [ -z "$(find build -name 'CPack*' -o -name 'example_*')" ] || fail "dozor has added its package or its examples"

  run 0 build/app "$root/examples/embed"
  run 0 build/_deps/dozor-build/dozor run --store memory --plugin build/libwords.so "$root/examples/plugin/main.lua"

  run 0 cmake --install build --prefix prefix
  rm -rf build
  run 0 prefix/bin/app "$root/examples/embed"
}

run_tests a_project_fetches_dozor_for_a_program_and_a_plugin
