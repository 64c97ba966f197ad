#!/usr/bin/env bash
# embed.sh BUILD_DIR SOURCE_DIR CC CMAKE CFLAGS - the embedding example, built against the installed copy and run.
build="$1" source="$2" cc="$3" cmake="$4" cflags="$5"
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

expected='the Lua child got 12 bytes
the sum is 105
the crash answered: call_failed
after the restart the sum is 100 again
processes left: 0'

the_installed_copy_is_complete() {
  run 0 "$cmake" --install "$build" --prefix "$work/prefix"
  run 0 "$work/prefix/bin/dozor" --version
  [ -f "$work/prefix/include/dozor.h" ] || fail "dozor.h is not installed"
}

the_example_builds_with_pkg_config_and_runs() {
  pc="$(dirname "$(find "$work/prefix" -name dozor.pc)")"
  # shellcheck disable=SC2046,SC2086
  run 0 "$cc" -std=c11 -Wall -Wextra -Werror $cflags "$source/examples/embed/main.c" \
    $(PKG_CONFIG_PATH="$pc" pkg-config --cflags --libs dozor) -Wl,-rpath,"$(dirname "$pc")" -o "$work/embed"
  run 0 "$work/embed" "$source/examples/embed"
  [ "$(cat "$work/out.log")" = "$expected" ] || fail "the output is another one"
}

the_plugin_example_is_built_with_the_header_alone() {
  run 0 "$cc" -std=c11 -Wall -Wextra -Werror -Wmissing-prototypes -shared -fPIC -I"$work/prefix/include" \
    "$source/examples/plugin/words.c" -o "$work/words.so"
  (cd "$work" && run 0 "$work/prefix/bin/dozor" run --log-level off --plugin words.so "$source/examples/plugin/main.lua") || exit 1
  [ "$(cat "$work/out.log")" = 'words: 4
restarted: only a string has words
words: 0' ] || fail "the output is another one"
}

a_plugin_may_be_cplusplus_and_register_a_selector_while_the_host_runs() {
  command -v c++ >/dev/null || return 0
  write plugin.cc <<<'#include <dozor.h>
#include <cstdio>
static int here(void *, const dz_reader *, const char *, char *out, size_t size)
{
    return std::snprintf(out, size, "local@127.0.0.1:0") < 0;
}
int dozor_plugin(dz_host *host) { return dz_host_register_selector(host, "here", here, nullptr); }'
  write selected.lua <<<'local dozor = require "dozor"
dozor.load_plugin(arg[1])
dozor.load_plugin(arg[1])
local sup = dozor.supervisor.start { node_selector = "here", children = { { id = "c", behavior = "cache" } } }
print(dozor.supervisor.child(sup, "c").node_id)
dozor.supervisor.stop(sup)'
  run 0 c++ -Wall -Wextra -Werror -shared -fPIC -I"$work/prefix/include" "$work/plugin.cc" -o "$work/plugin.so"
  run 0 "$work/prefix/bin/dozor" run "$work/selected.lua" "$work/plugin.so"
  [ "$(cat "$work/out.log")" = "local@127.0.0.1:0" ] || fail "the selector was not asked"
}

hanging_c_selector_has_its_thread_abandoned() {
  write hangs.c <<<'#include <dozor.h>
#include <stdio.h>
#include <unistd.h>
static int choose(void *hangs, const dz_reader *nodes, const char *child, char *out, size_t size)
{
    while (hangs)
        pause();
    return snprintf(out, size, "local@127.0.0.1:0") < 0;
}
int dozor_plugin(dz_host *host)
{
    return dz_host_register_selector(host, "hangs", choose, host) || dz_host_register_selector(host, "here", choose, NULL);
}'
  write hangs.lua <<<'local dozor = require "dozor"
local function start(name)
  return pcall(dozor.supervisor.start, { node_selector = name, children = { { id = "c", behavior = "cache" } } })
end
assert(not start "hangs")
assert(start "here" or start "here" or start "here" or start "here")
dozor.shutdown(0)'
  run 0 "$cc" -shared -fPIC -I"$work/prefix/include" "$work/hangs.c" -o "$work/hangs.so"
  run 0 "$work/prefix/bin/dozor" run --max-turn-ms 300 --plugin "$work/hangs.so" "$work/hangs.lua"
  expect err "worker lost"
}

the_example_builds_with_the_static_library() {
  lib="$(dirname "$(dirname "$(find "$work/prefix" -name dozor.pc)")")"
  # shellcheck disable=SC2046,SC2086
  run 0 "$cc" -std=c11 $cflags "$source/examples/embed/main.c" -I"$work/prefix/include" -Wl,--as-needed "$lib/libdozor.a" \
    $(PKG_CONFIG_PATH="$lib/pkgconfig" pkg-config --static --libs dozor) -o "$work/embed_static"
  run 0 "$work/embed_static" "$source/examples/embed"
  [ "$(cat "$work/out.log")" = "$expected" ] || fail "the output is another one"
}

embedder_may_link_a_second_lua() {
  pc="$(dirname "$(find "$work/prefix" -name dozor.pc)")"
  write other.c <<<'#include <dozor.h>
#include <stdlib.h>
#define FOREIGN(name) void name(void); void name(void) { abort(); }
FOREIGN(lua_gettop) FOREIGN(lua_settop) FOREIGN(lua_newstate) FOREIGN(luaL_newstate) FOREIGN(lua_pcall) FOREIGN(lua_pushstring)
FOREIGN(lua_pushlstring) FOREIGN(lua_type) FOREIGN(lua_getfield) FOREIGN(lua_setfield) FOREIGN(lua_close) FOREIGN(lua_tolstring)
int main(int argc, char **argv)
{
    dz_host *host;
    int err = dz_host_new(&host, NULL);
    err = err ? err : dz_host_run_script(host, argv[argc - 1], 0, NULL);
    err = err ? err : dz_host_start(host);
    int code = err ? 99 : dz_host_wait(host);
    dz_host_free(host);
    return code;
}'
  write other.lua <<<'local uv, json = require("dozor").uv, require("dozor").json
print(json.encode({ uv.version_string() ~= nil }))
print(select(2, pcall(require, "no.such.module")))'
  # shellcheck disable=SC2046,SC2086
  run 0 "$cc" -std=c11 $cflags -rdynamic "$work/other.c" $(PKG_CONFIG_PATH="$pc" pkg-config --cflags --libs dozor) \
    -Wl,-rpath,"$(dirname "$pc")" -o "$work/other"
  run 0 "$work/other" "$work/other.lua"
  expect out "[true]"
  expect out "the program links another Lua library"
}

# link NAME ARGUMENTS...: compiles $work/NAME.c with the installed copy; ARGUMENTS come after -ldozor.
link() {
  local name="$1" pc
  shift
  pc="$(dirname "$(find "$work/prefix" -name dozor.pc)")"
  # shellcheck disable=SC2046,SC2086
  run 0 "$cc" $cflags "$work/$name.c" $(PKG_CONFIG_PATH="$pc" pkg-config --cflags --libs dozor) -Wl,-rpath,"$(dirname "$pc")" \
    "$@" -o "$work/$name"
}

# A program that runs the script named by its last argument, and has the module `device`.
write runner.c <<'C'
#include <dozor.h>
#include <dozor/lauxlib.h>
void before(void) __attribute__((weak));
static int luaopen_device(lua_State *L)
{
    lua_pushfstring(L, "device %d", 3);
    return 1;
}
int main(int argc, char **argv)
{
    dz_host *host;
    if (before)
        before();
    int err = dz_host_new(&host, NULL);
    err = err ? err : dz_host_register_module(host, "device", luaopen_device);
    err = err ? err : dz_host_start(host);
    err = err ? err : argc > 2 ? dz_host_open_control(host) : 0;
    err = err ? err : dz_host_run_script(host, argv[argc - 1], 0, NULL);
    int code = err ? 99 : dz_host_wait(host);
    dz_host_free(host);
    return code;
}
C
write device.lua <<<'io.write(require "device", "\n")'

only_the_public_names_are_exported() {
  local lib others
  lib="$(dirname "$(find "$work/prefix" -name libdozor.a)")"
  others="$({ nm -D --defined-only "$lib/libdozor.so"; nm -g --defined-only "$lib/libdozor.a"; } |
    awk 'NF == 3 && $3 !~ /^(dz_|dozor_lua|DOZOR_0$)/ { print $3 }')"
  [ -z "$others" ] || fail "the libraries export $others"
  # A build with sanitizers also exports one hook for the leak checker (core/cli/check_config.c).
  others="$(nm -D --defined-only "$work/prefix/bin/dozor" |
    awk '$2 == "T" && $3 !~ /^(dz_|dozor_lua|lua(L|JIT|open)?_|__lsan_is_turned_off$)/ { print $3 }')"
  [ -z "$others" ] || fail "the program exports $others"
}

lua_linked_after_dozor_stays_separate_from_it() {
  write own_lua.c <<<'int lua_gettop(void *L) { return 54; }'
  write uses_own.c <<<'#include <stdio.h>
int lua_gettop(void *L);
void before(void) { printf("own %d\n", lua_gettop(NULL)); fflush(stdout); }'
  run 0 "$cc" -shared -fPIC "$work/own_lua.c" -o "$work/libown_lua.so"
  run 0 "$cc" -c "$work/own_lua.c" -o "$work/own_lua.o"
  run 0 ar rcs "$work/libown_lua.a" "$work/own_lua.o"
  local own
  for own in libown_lua.so libown_lua.a; do
    link runner "$work/uses_own.c" "$work/$own"
    run 0 "$work/runner" "$work/device.lua"
    [ "$(cat "$work/out.log")" = $'own 54\ndevice 3' ] || fail "the two Luas were mixed up with $own"
  done
}

a_script_loads_modules_that_were_built_for_any_lua() {
  write plain.c <<<'const char *lua_pushfstring(void *L, const char *format, ...);
int luaopen_plain(void *L) { lua_pushfstring(L, "plain %f", 1.5); return 1; }'
  write loads.lua <<<"package.cpath = '$work/?.so' print(require 'plain')"
  run 0 "$cc" -shared -fPIC "$work/plain.c" -o "$work/plain.so"
  link runner
  run 0 "$work/runner" "$work/loads.lua"
  expect out "plain 1.5"
  run 0 "$work/prefix/bin/dozor" run "$work/loads.lua"
  expect out "plain 1.5"
}

embedded_host_computes() {
  write jobs.lua <<<'return { describe = function(prefix) return prefix .. require "device" end }'
  write computes.lua <<<"package.path = '$work/?.lua' print(require('dozor').compute('jobs', 'describe', { 'from ' }))"
  link runner
  run 0 "$work/runner" "$work/computes.lua"
  expect out "from device 3"
}

a_program_may_be_fully_static() {
  [ -z "$cflags" ] || return 0 # the sanitizers need a shared C library
  # shellcheck disable=SC2046
  run 0 "$cc" -static "$work/runner.c" -I"$work/prefix/include" "$(find "$work/prefix" -name libdozor.a)" \
    $(pkg-config --static --libs libuv-static openssl) -lm -o "$work/static"
  run 0 "$work/static" "$work/device.lua"
  expect out "device 3"
}

# The locale has a decimal comma and, like the Turkish one, does not take "i" for the lower case of "I".
the_programs_locale_changes_no_format_or_protocol() {
  write ascii <<<$'<code_set_name> ASCII\n<escape_char> /\nCHARMAP\n<U0000>..<U007F> /x00\nEND CHARMAP'
  write numbers <<<$'LC_NUMERIC\ndecimal_point ","\nthousands_sep ""\ngrouping -1\nEND LC_NUMERIC'
  printf '%s\n' LC_CTYPE 'toupper (<U0061>,<U0041>)' 'tolower (<U0041>,<U0061>)' 'END LC_CTYPE' >>"$work/numbers"
  localedef -c -f "$work/ascii" -i "$work/numbers" "$work/comma" 2>/dev/null # it misses the other categories
  write localized.c <<<'#include <dozor.h>
#include <locale.h>
#include <stdio.h>
void before(void)
{
    char text[64];
    if (!setlocale(LC_NUMERIC, "comma") || !setlocale(LC_CTYPE, "comma"))
        return;
    dz_builder *builder = dz_builder_new();
    dz_builder_lua(builder, "{ 1.5, 2.25 }", NULL);
    dz_reader reader = dz_builder_read(builder);
    dz_reader_print(&reader, text, sizeof text);
    dz_builder_free(builder);
    printf("%.1f %s\n", 0.5, text);
}'
  write json.lua <<LUA
package.path = "$source/tests/spec/?.lua"
local dozor = require "dozor"
dozor.behaviors.register("echo", { init = function() return {} end, handle_call = function(request) return request.json end })
local server = dozor.spawn("http_server", { { port = 0, behavior = "echo" } })
local client = require("client").connect(dozor.behaviors.get("http_server").port(server))
client:send "POST / HTTP/1.1\\r\\nHOST: a\\r\\nCONTENT-TYPE: APPLICATION/JSON\\r\\nCONTENT-LENGTH: 10\\r\\nCONNECTION: CLOSE\\r\\n\\r\\n[1.25e-30]"
print(client:ended())
dozor.shutdown(0)
LUA
  link runner "$work/localized.c"
  # The C library keeps a copy of LOCPATH for good.
  run 0 env LOCPATH="$work" ASAN_OPTIONS=detect_leaks=0 "$work/runner" "$work/json.lua"
  expect out "0,5 {1.5, 2.25}"
  expect out "[1.25e-30]"
}

the_watchdogs_signal_is_harmless_after_dlclose() {
  write unload.c <<<'#include <dlfcn.h>
#include <dozor.h>
#include <signal.h>
#define CALL(function) ((__typeof__(function) *)dlsym(library, #function))
int main(int argc, char **argv)
{
    dz_host *host;
    void *library = dlopen(argv[1], RTLD_NOW);
    if (!library || CALL(dz_host_new)(&host, NULL) || CALL(dz_host_run_code)(host, "main", "return", 6, 0, NULL))
        return 1;
    int code = CALL(dz_host_run)(host);
    CALL(dz_host_free)(host);
    dlclose(library);
    return code + raise(SIGRTMAX - 2);
}'
  # shellcheck disable=SC2086
  run 0 "$cc" $cflags -I"$work/prefix/include" "$work/unload.c" -o "$work/unload"
  run 0 "$work/unload" "$(find "$work/prefix" -name libdozor.so)"
}

embedded_host_accepts_commands_and_finds_behaviors_beside_its_script() {
  export XDG_RUNTIME_DIR="$work"
  write app/behaviors/beside.lua <<<'return { init = function() return {} end, handle_call = function() return "found" end }'
  write app/main.lua <<<'require("dozor").supervisor.start { name = "app", children = { { id = "x", behavior = "beside" } } }
io.stderr:write "ready\n"'
  link runner
  start app "$work/runner" control "$work/app/main.lua"
  wait_until 20 says app ready || fail "it did not start"
  dozor="$work/prefix/bin/dozor" expect_healthy
  run 0 "$work/prefix/bin/dozor" call x 1
  expect out found
  rm "$work/app/behaviors/beside.lua"
  run 2 "$work/prefix/bin/dozor" reload
  expect err "app/x still uses behaviors/beside.lua, which has been removed"
}

commands_explain_why_they_cannot_handle_a_c_behavior() {
  export XDG_RUNTIME_DIR="$work"
  local port dozor="$work/prefix/bin/dozor"
  port=$(free_port 2)
  write a.lua <<<'local dozor = require "dozor"
dozor.supervisor.start { name = "s", children = { { id = "x", behavior = "words" } } }
while #dozor.cluster.nodes() < 2 do dozor.sleep(10) end
io.stderr:write "ready\n"'
  write b.lua <<<'return'
  start a "$dozor" run --node "a@127.0.0.1:$port" --plugin "$work/words.so" "$work/a.lua"
  start b "$dozor" run --node "b@127.0.0.1:$((port + 1))" --seeds "a@127.0.0.1:$port" "$work/b.lua"
  wait_until 20 says a ready || fail "the cluster did not form"
  run 1 "$dozor" move x b
  expect err "there is no behaviour 'words' on b"
}

embedded_host_installs_no_handler_for_fatal_signals() {
  write handlers.c <<'C'
#include <dozor.h>
#include <signal.h>
#include <stdio.h>
static const int numbers[] = {SIGSEGV, SIGBUS, SIGILL, SIGFPE, SIGABRT};
static int count_handlers(void *data, dz_reader *args, dz_builder *result)
{
    int count = 0;
    for (int i = 0; i < 5; i++)
        count += signal(numbers[i], SIG_DFL) != SIG_DFL;
    printf("handlers: %d\n", count);
    return 0;
}
int main(int argc, char **argv)
{
    dz_host *host;
    dz_host_options options;
#if defined __SANITIZE_ADDRESS__ || defined __SANITIZE_THREAD__
    for (int i = 0; i < 5; i++)
        signal(numbers[i], SIG_DFL);
#endif
    dz_host_options_init(&options);
    if (dz_host_new(&host, &options) || dz_host_register_function(host, "count_handlers", count_handlers, NULL) ||
        dz_host_run_script(host, argv[1], 0, NULL))
        return 99;
    int code = dz_host_run(host);
    dz_host_free(host);
    return code;
}
C
  write handlers.lua <<<'require "count_handlers"() require("dozor").shutdown()'
  link handlers
  run 0 "$work/handlers" "$work/handlers.lua"
  expect out "handlers: 0"
}

# A program with a SIGCHLD handler, that runs two hosts with one store and forks a helper while the first runs.
write parent.c <<'C'
#include <dozor.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>
static void reap(int number)
{
    while (waitpid(-1, NULL, WNOHANG) > 0)
        ;
}
static int has_handler(void)
{
    struct sigaction action;
    return sigaction(SIGCHLD, NULL, &action) == 0 && action.sa_handler == reap;
}
static int fork_helper(void *how, dz_reader *args, dz_builder *result)
{
    pid_t helper = fork();
    if (helper == 0)
        _exit((int)sleep(30));
    printf("helper %d\nhandler while it runs: %d\n", helper, has_handler());
    fflush(stdout);
    if (*(char *)how == 'k')
        raise(SIGKILL);
    return 0;
}
int main(int argc, char **argv)
{
    dz_host *host;
    dz_host_options options;
    sigaction(SIGCHLD, &(struct sigaction){.sa_handler = reap, .sa_flags = SA_RESTART}, NULL);
    dz_host_options_init(&options);
    options.agent = argv[1];
    options.metrics = getenv("METRICS");
    for (int i = 0; i < 2; i++) {
        if (dz_host_new(&host, &options) || dz_host_register_function(host, "fork_helper", fork_helper, argv[3]) ||
            dz_host_run_script(host, argv[2], 0, NULL))
            return 99;
        int code = dz_host_run(host);
        dz_host_free(host);
        if (code)
            return code;
    }
    printf("handler afterwards: %d\n", has_handler());
}
C

the_agent_leaves_sigchld_alone_and_ends_with_its_host_despite_a_forked_child() {
  write forks/main.lua <<<'require("dozor.store.client").store_id() require "fork_helper"() require("dozor").shutdown()'
  link parent
  for how in kill orderly; do
    local code=0
    timeout 30 "$work/parent" "$work/prefix/bin/dozor" "$work/forks/main.lua" "$how" >"$work/out.log" 2>"$work/err.log" || code=$?
    mapfile -t -O "${#children[@]}" children < <(sed -n 's/^helper //p' "$work/out.log")
    expect out "handler while it runs: 1"
  done
  [ "$code" -eq 0 ] || fail "a later host does not get the store"
  expect out "handler afterwards: 1"
  write forks/serves.lua <<'LUA'
local dozor = require "dozor"
while not pcall(dozor.http.request, { url = "http://" .. os.getenv "METRICS" .. "/healthz", timeout_ms = 1000 }) do dozor.sleep(10) end
require "fork_helper"()
dozor.shutdown()
LUA
  METRICS="127.0.0.1:$(free_port)" timeout 20 "$work/parent" "$work/prefix/bin/dozor" "$work/forks/serves.lua" orderly >"$work/out.log" 2>"$work/err.log" || code=$?
  mapfile -t -O "${#children[@]}" children < <(sed -n 's/^helper //p' "$work/out.log")
  [ "$code" -eq 0 ] || fail "a later host does not get the port"
  run 1 "$work/parent" "$work/no_such_agent" "$work/forks/main.lua" orderly
  expect err "cannot start '$work/no_such_agent agent': ENOENT"
}

header_compiles_as_cplusplus() {
  command -v c++ >/dev/null || return 0
  write use.cc <<<'#include <dozor.h>
int main() { return dz_version() == nullptr; }'
  run 0 c++ -Wall -Wextra -Werror -fsyntax-only -I"$work/prefix/include" "$work/use.cc"
}

the_cmake_package_is_found() {
  run 0 "$cmake" -S "$source/examples/embed" -B "$work/cmake" -DCMAKE_PREFIX_PATH="$work/prefix" -DCMAKE_C_FLAGS="$cflags"
  run 0 "$cmake" --build "$work/cmake"
  run 0 "$work/cmake/embed" "$source/examples/embed"
  [ "$(cat "$work/out.log")" = "$expected" ] || fail "the output is another one"
}

the_cmake_package_builds_plugins_that_do_not_link_the_library() {
  run 0 "$cmake" -S "$source/examples/plugin" -B "$work/plugins" -DCMAKE_PREFIX_PATH="$work/prefix"
  run 0 "$cmake" --build "$work/plugins"
  run 0 readelf --dynamic "$work/plugins/words.so"
  ! grep -q libdozor "$work/out.log" || fail "the plug-in would load a second copy of dozor"
  run 0 "$work/prefix/bin/dozor" run --plugin "$work/plugins/words.so" "$source/examples/plugin/main.lua"
  expect out "words: 4"
}

list_tests() { "$(dirname "$cmake")/ctest" --show-only --test-dir "$@" | sed -nE 's/^ *Test +#[0-9]+: //p'; }

cmake_without_options_optimises_and_selects_the_first_tier() {
  run 0 env -u CMAKE_BUILD_TYPE "$cmake" -S "$source" -B "$work/plain" -DCMAKE_C_COMPILER="$cc"
  grep -q -- '-O3 .*core/cli/main\.c' "$work/plain/compile_commands.json" || fail "the program is not optimised"
  list_tests "$work/plain" >"$work/selected"

  run 0 "$cmake" "$work/plain" -DDOZOR_TESTS=ALL
  run 0 diff "$work/selected" <(list_tests "$work/plain" -L first_tier)
  [ -n "$(list_tests "$work/plain" -L second_tier)" ] || fail "ALL lacks the second tier"
}

pkg_config_finds_install_directories_at_any_depth() {
  run 0 "$cmake" -G Ninja -S "$source" -B "$work/deep" -DCMAKE_C_COMPILER="$cc" -DDOZOR_TESTS=OFF \
    -DCMAKE_INSTALL_PREFIX=/usr -DCMAKE_INSTALL_LIBDIR=lib/some/where
  mkdir -p "$work/moved/lib/some/where/pkgconfig" "$work/moved/include"
  cp "$(find "$work/deep" -name dozor.pc)" "$work/moved/lib/some/where/pkgconfig"
  export PKG_CONFIG_PATH="$work/moved/lib/some/where/pkgconfig"
  for place in includedir:include libdir:lib/some/where prefix:; do
    [ "$(realpath "$(pkg-config --variable="${place%%:*}" dozor)")" = "$(realpath "$work/moved/${place#*:}")" ] ||
      fail "${place%%:*} is $(pkg-config --variable="${place%%:*}" dozor)"
  done
}

building_only_the_program_is_enough_to_install() {
  run 0 "$cmake" --build "$work/deep" -- -t commands dozor-bin
  grep -q 'libdozor\.so' "$work/out.log" || fail "the library would be missing"
}

run_tests \
  the_installed_copy_is_complete \
  the_example_builds_with_pkg_config_and_runs \
  the_example_builds_with_the_static_library \
  embedder_may_link_a_second_lua \
  only_the_public_names_are_exported \
  lua_linked_after_dozor_stays_separate_from_it \
  a_script_loads_modules_that_were_built_for_any_lua \
  embedded_host_computes \
  a_program_may_be_fully_static \
  the_programs_locale_changes_no_format_or_protocol \
  the_watchdogs_signal_is_harmless_after_dlclose \
  embedded_host_accepts_commands_and_finds_behaviors_beside_its_script \
  the_agent_leaves_sigchld_alone_and_ends_with_its_host_despite_a_forked_child \
  embedded_host_installs_no_handler_for_fatal_signals \
  header_compiles_as_cplusplus \
  hanging_c_selector_has_its_thread_abandoned \
  the_plugin_example_is_built_with_the_header_alone \
  the_cmake_package_is_found \
  the_cmake_package_builds_plugins_that_do_not_link_the_library \
  cmake_without_options_optimises_and_selects_the_first_tier \
  pkg_config_finds_install_directories_at_any_depth \
  building_only_the_program_is_enough_to_install \
  a_plugin_may_be_cplusplus_and_register_a_selector_while_the_host_runs \
  commands_explain_why_they_cannot_handle_a_c_behavior
