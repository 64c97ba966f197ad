#!/usr/bin/env bash
# program_user.sh DOZOR - programs that run as another user. Needs root, or sudo without a password, and Debian's PostgreSQL.
dozor="$1"
bin="$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)"
if [ ! -x "$bin/initdb" ]; then
  echo "skipped: there is no PostgreSQL server (Debian: postgresql)"
  exit 77
fi
if [ "$(id -u)" -ne 0 ]; then
  sudo -n true 2>/dev/null && exec sudo -n env DOZOR_TEST_TIME_SCALE="${DOZOR_TEST_TIME_SCALE:-1}" ONLY="${ONLY:-}" bash "$0" "$@"
  echo "skipped: changing the user needs root"
  exit 77
fi
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
chmod 755 .
install -d -m 1777 open

# job.lua USER COMMAND: runs the command to its end, and exits with 1 if the start fails.
write job.lua <<'LUA'
local dozor = require "dozor"
local env = { LOGNAME = "given", PATH = "/given:/usr/bin", LD_LIBRARY_PATH = "/given" }
dozor.spawn("program", { { user = arg[1], command = arg[2], env = env } }, { monitor = true })
assert(dozor.receive().reason == "normal")
LUA
chmod 644 job.lua

program_has_the_groups_and_variables_of_its_user() {
  [[ "$(id -G postgres)" == *" "* ]] || fail "the user postgres has no supplementary group"
  # shellcheck disable=SC2016 # the program's shell expands these
  run 0 setpriv --groups 0,4 "$dozor" run job.lua postgres \
    'echo "[$(id -ru) $(id -u) $(id -G)] [$HOME $USER $LOGNAME $PATH $LD_LIBRARY_PATH]" >/dev/stdout'
  expect err "[$(id -u postgres) $(id -u postgres) $(id -G postgres)]"
  expect err "[$(echo ~postgres) postgres given /given:/usr/bin /given]"
}

# The dynamic loader reports each program that it starts with LD_DEBUG.
loader_variables_apply_only_after_the_change_of_user() {
  write loader.lua <<'LUA'
require("dozor").spawn("program", { { user = "postgres", command = { "/bin/true" }, env = { LD_DEBUG = "libs" }, ready = { exit = 0 } } })
LUA
  run 0 "$dozor" run loader.lua
  expect err "initialize program: /bin/true"
  [ "$(grep -c 'initialize program' err.log)" = 1 ] || fail "a program of root has got the variable"

  # So does a search path that the node has inherited, which may lead into the user's folder.
  mkdir -p open/planted
  echo "not a library" >open/planted/libcap-ng.so.0
  write planted.lua <<'LUA'
require("dozor").spawn("program", { { user = "postgres", cwd = "open/planted", command = { "/bin/true" }, ready = { exit = 0 } } })
LUA
  run 0 env LD_LIBRARY_PATH=. "$dozor" run planted.lua
}

program_and_probe_inherit_only_path_locale_and_time_zone() {
  write inherit.lua <<'LUA'
require("dozor").spawn("program", { {
  user = "postgres", cwd = "open", env = { LC_TIME = false },
  command = "env >new; mv new program.env; exec sleep 1000", ready = { command = "env >probe.env; test -e program.env" },
} })
require("dozor").shutdown()
LUA
  run 0 env DATABASE_URL=secret PYTHONPATH=secret TZ=UTC LANG=C LC_NAME=C LC_TIME=C "$dozor" run inherit.lua
  local file variable
  for file in open/program.env open/probe.env; do
    for variable in "PATH=$PATH" TZ=UTC LANG=C LC_NAME=C; do
      grep -qxF "$variable" "$file" || fail "$file lacks $variable"
    done
    ! grep -E '=secret$|^LC_TIME=|^ASSIGNMENT_' "$file" || fail "$file has too many variables"
  done
}

# The guard is a fork of root's shell, so it shows the command line and the environment with which the start began.
env_reaches_the_program_unchanged_but_neither_root_nor_a_command_line() {
  write values.lua <<'LUA'
local dozor = require "dozor"
local function read(pid, name) return "\0" .. assert(io.open(("/proc/%d/%s"):format(pid, name))):read "*a" end
local env = { PLAIN = "hidden 'a' \"b\" \\c #\n${HOME}", ["-a.b"] = "hidden", PATH = "/hidden:/usr/bin", EMPTY = "" }
local script = [[$| = 1; print map({ unpack("H*", "$_=$ENV{$_}") . " " } keys %ENV), "\n"; sleep]]
local seen
dozor.log.debug = function(line) seen = line end
local program = dozor.spawn("program", { {
  user = "postgres", env = env, command = { "perl", "-e", script }, ready = { line = "^%x+ %x+ " }, log_level = "debug",
} })
local guard = assert(io.popen("pgrep -u root -g " .. dozor.call(program, "status").pid):read "*n")

assert(not read(guard, "cmdline"):find "hidden", "a value is on the command line")
for name, value in pairs(env) do
  assert(not read(guard, "environ"):find("\0" .. name .. "=", 1, true), "root has " .. name)
  assert(seen:find(dozor.crypto.hex_encode(name .. "=" .. value) .. " ", 1, true), "the program lacks " .. name)
end
dozor.stop(program)
LUA
  run 0 "$dozor" run --workers 1 values.lua
}

cwd_below_a_closed_folder_fails_the_start() {
  install -d -m 700 closed
  install -d -m 755 closed/project
  cp job.lua closed/project
  run 1 "$dozor" run closed/project/job.lua postgres "cat job.lua"
  expect err "cwd must be a directory that the user postgres can reach and enter"

  # The node's own directory does not matter.
  run 0 env -C closed "$dozor" run ../job.lua postgres "cat job.lua"
}

path_that_looks_like_a_variable_fails_the_start() {
  install -m 755 /bin/true open/v=1
  write equals.lua <<<'require("dozor").spawn("program", { { user = "postgres", command = { "open/v=1", "true" } } })'
  run 1 "$dozor" run equals.lua
  expect err "a path without '='"
}

program_inherits_no_open_file_of_the_node() {
  write files.lua <<'LUA'
local ffi, files = require "ffi", {}
ffi.cdef "void *fopen(const char *, const char *); int fclose(void *);" -- unlike io.open, this sets no FD_CLOEXEC
for i = 1, 20 do files[i] = ffi.C.fopen("secret", "a") assert(files[i] ~= nil) end
require("dozor").spawn("program", { { user = "postgres", command = { "ls", "-l", "/proc/self/fd/" }, ready = { exit = 0 } } })
for _, file in ipairs(files) do ffi.C.fclose(file) end
LUA
  run 0 "$dozor" run files.lua
  expect err "/dev/null"
  ! says err secret || fail "the program has a file that root has opened"
}

unknown_user_or_missing_privilege_fails_the_start() {
  copy_program "$work/copy" # the build's folder may be closed to other users
  local as_nobody=(setpriv --reuid nobody --regid nogroup --clear-groups env -u XDG_RUNTIME_DIR copy/bin/dozor) user
  run 1 "$dozor" run job.lua no-such-user "touch open/ran"
  expect err "user must be the name of an existing user"
  for user in postgres root; do
    run 1 "${as_nobody[@]}" run job.lua "$user" "touch open/ran"
    expect err "user must be the node's own user, unless the node is root"
  done
  run 1 setpriv --bounding-set -kill --inh-caps -all "$dozor" run job.lua postgres "touch open/ran"
  expect err CAP_KILL
  if unshare --map-root-user true 2>/dev/null; then # there, root has every capability, but no other user exists
    run 1 unshare --map-root-user copy/bin/dozor run job.lua postgres "touch open/ran"
    expect err "cannot change to the user postgres"
  fi
  [ ! -e open/ran ] || fail "the program has run as $(stat -c %U open/ran)"

  run 0 "${as_nobody[@]}" run job.lua nobody "touch open/ran"
  [ "$(stat -c %U open/ran)" = nobody ] || fail "the node's own user is not accepted"
}

descendants_of() {
  local pid
  for pid in $(pgrep -P "$1"); do
    echo "$pid"
    descendants_of "$pid"
  done
}

sql() { setpriv --reuid postgres --regid postgres --init-groups "$bin/psql" -XAt -h "$work/open" -p 5432 -U postgres -c "$1"; }
is_running() { [ "$(sql "select count(*) from pg_stat_activity where query = '$1' and state = 'active'")" = 1 ]; }

postgresql_runs_as_its_user_and_ends_with_a_killed_node() {
  write database.lua <<'LUA'
local dozor = require "dozor"
local bin, folder = ...
local function child(id, restart, options)
  options.user, options.cwd, options.env = "postgres", folder, { PATH = bin .. ":/usr/bin", PGHOST = folder, PGPORT = 5432, LC_ALL = "C" }
  return { id = id, behavior = "program", restart = restart, start_timeout_ms = 3600000, args = { options } }
end
dozor.supervisor.start { children = {
  child("initdb", "transient", { command = { "initdb", "-D", "data", "-A", "peer", "--no-sync" }, ready = { exit = 0 } }),
  child("server", "permanent", {
    command = { "postgres", "-D", "data", "-k", folder, "-c", "listen_addresses=", "-c", "fsync=off" },
    ready = { command = { "pg_isready" } },
    alive = { command = "pg_isready && id -un >> probes", interval_ms = 100, timeout_ms = 3600000 },
  }),
} }
print "it is ready"
LUA
  start node "$dozor" run database.lua "$bin" "$work/open"
  local node="$started" postmaster pids query
  wait_until 60 says node "it is ready" || fail "PostgreSQL did not start"
  [ "$(sql 'select 1')" = 1 ] || fail "PostgreSQL is not ready"
  read -r postmaster <open/data/postmaster.pid
  [ "$(ps -o uid= -p "$postmaster")" -eq "$(id -u postgres)" ] || fail "PostgreSQL runs as another user"
  wait_until grep -sqx postgres open/probes || fail "the probe does not run as postgres"

  # A session keeps PostgreSQL from exiting at SIGTERM. Each backend has a process group of its own, and one that is
  # computing does not notice that its parent has died.
  for query in "select pg_sleep(3600)" 'do $$ begin loop end loop; end $$'; do
    start session sql "$query"
    wait_until is_running "$query" || fail "the query does not run: $query"
  done
  mapfile -t pids < <(descendants_of "$node"; pgrep -g "$postmaster")
  [ "$(pgrep -c -P "$postmaster")" -ge 3 ] || fail "PostgreSQL has no backends"
  kill -KILL "$node"
  wait_until have_ended "${pids[@]}" && return
  ps -o pid,user,stat,args -p "${pids[*]}" >left.log
  children+=("${pids[@]}")
  fail "processes have outlived the node"
}

env_file_is_read_with_the_rights_of_the_programs_user() {
  (umask 077 && echo 'OWN=dummy-of-$root' >root.env)
  echo OWN=mine >open/app.env
  write env.lua <<'LUA'
local options = { user = "postgres", cwd = "open", env_file = "app.env", command = { "printenv", "OWN" }, ready = { exit = 0 } }
return { nodes = { { id = "a@127.0.0.1:7001" } }, supervisors = { { children = { { id = "job", behavior = "program", args = { options } } } } } }
LUA
  write read.lua <<<'require("dozor").spawn("program", dofile("env.lua").supervisors[1].children[1].args)'
  run 0 "$dozor" run read.lua
  expect err mine

  # If root read the file, the error would be about its first line.
  ln -sf ../root.env open/app.env
  run 1 "$dozor" run read.lua
  expect err "app.env: the user postgres cannot read it: Permission denied"
  run 0 "$dozor" check env.lua
  expect err "app.env cannot be read here: Permission denied"

  # A current directory below a closed folder does not give the user access either.
  install -d -m 700 closed && install -d closed/app/open && cp env.lua closed/app && echo 'A=$b' >closed/app/open/app.env
  run 0 env -C closed/app "$dozor" check env.lua
  expect err "app.env cannot be read here: Permission denied"

  # Nor does the reading command keep that directory, which the user could enter through /proc.
  ln -sf /proc/self/cwd/open/app.env open/app.env
  run 0 env -C closed/app "$dozor" check "$work/env.lua"
  expect err "app.env cannot be read here: No such file"
}

# With a session open, PostgreSQL does not exit on SIGTERM.
postgresql_stops_cleanly_through_its_stop_command() {
  write stopped.lua <<'LUA'
local bin, folder = ...
require("dozor").supervisor.start { children = { {
  id = "server", behavior = "program", start_timeout_ms = 3600000, shutdown_timeout_ms = 3600000,
  args = { {
    user = "postgres", cwd = folder, env = { PATH = bin .. ":/usr/bin", PGHOST = folder, PGPORT = 5432, PGDATA = "clean", LC_ALL = "C" },
    command = "initdb -A peer --no-sync && exec postgres -k $PGHOST -c listen_addresses= -c fsync=off",
    ready = { command = { "pg_isready" } },
    stop_command = { "pg_ctl", "stop", "--mode=fast" },
  } },
} } }
print "it is ready"
LUA
  start node "$dozor" run --shutdown-timeout-ms 3600000 stopped.lua "$bin" "$work/open"
  local node="$started"
  wait_until 60 says node "it is ready" || fail "PostgreSQL did not start"
  start session sql "select pg_sleep(3600)"
  wait_until is_running "select pg_sleep(3600)" || fail "the query does not run"

  kill "$node"
  wait_until have_ended "$node" || fail "the node does not stop"
  LC_ALL=C "$bin/pg_controldata" open/clean | grep -q "cluster state: *shut down$" || fail "the shutdown was not clean"
  ! says node "sending its signal" || fail "PostgreSQL was signalled"
}

# Each way tries to create a file as root.
unset_variable_does_not_run_a_program_as_root() {
  write unset.lua <<'LUA'
local dozor = require "dozor"
local S, user = dozor.supervisor, os.getenv "APP_USER"
local function job() return { { command = "id -un >>open/unset", ready = { exit = 0 }, user = user } } end
local template = { behavior = "program", restart = "temporary" }
S.start_shared { name = "jobs", child_template = template }

for _, start in ipairs {
  function() dozor.spawn("program", job()) end,
  function() S.start { children = { { id = "job", behavior = "program", restart = "temporary", args = job() } } } end,
  function() S.start_child(S.start { child_template = template }, job()) end,
  function() S.ensure_child("jobs", "a", job()) end,
} do
  local ok, err = pcall(start)
  print(ok and "started" or tostring(err):match "unset variable" or err)
end
dozor.shutdown(0)
LUA
  run 0 "$dozor" run --store memory unset.lua
  [ "$(grep -c '^unset variable$' out.log)" = 4 ] && [ ! -e open/unset ] || fail "a program was not refused"

  run 0 env APP_USER=root "$dozor" run --store memory unset.lua
  [ "$(grep -c '^started$' out.log)" = 4 ] || fail "a program of root was refused"
}

unset_variable_of_a_config_does_not_run_a_program_as_root() {
  mkdir -p behaviors
  write behaviors/job.lua <<'LUA'
return function(settings)
  return { children = { { id = "job", behavior = "program", args = { { command = "touch open/config", user = settings.name } } } } }
end
LUA
  write behaviors/own_job.lua <<'LUA'
return function()
  return { children = { { id = "job", behavior = "program", args = { { command = "touch open/config", user = os.getenv "WHO" } } } } }
end
LUA
  for child in 'behavior = "program", args = { { command = "touch open/config", user = os.getenv "APP_USER" } }' \
    'supervisor = "job", args = { { name = os.getenv "APP_USER" } }' 'supervisor = "own_job"'; do
    echo "return { nodes = { { id = 'a@127.0.0.1:$(free_port)' } }, supervisors = { { children = { { id = 'job', $child } } } } }" >cluster.lua
    run 0 "$dozor" check cluster.lua
    expect err "unset variable"
    run 1 "$dozor" up --node a cluster.lua
    expect err "unset variable"
    [ ! -e open/config ] || fail "the program has run"
  done
}

unset_variable_is_followed_to_the_user_and_named() {
  local code
  for code in 'local function env(n, d) return os.getenv(n) or d end; start { user = env "WHO" }' \
    'local who = os.getenv "WHO"; if who then print(who) end; start { user = who }' \
    'local settings = {}; start { user = os.getenv "WHO" or settings.name }'; do
    write who.lua <<LUA
local function start(o) require("dozor").spawn("program", { { command = "true", ready = { exit = 0 }, user = o.user } }) end
$code
LUA
    run 1 "$dozor" run who.lua
    expect err "set WHO, or"
  done
}

program_without_a_user_on_purpose_runs_as_root() {
  write purpose.lua <<'LUA'
local dozor = require "dozor"
local function start(command, user) dozor.spawn("program", { { command = command, ready = { exit = 0 }, user = user } }) end
local port, is_debug = tonumber(os.getenv "APP_PORT") or 80, os.getenv "APP_DEBUG"
local role = os.getenv "APP_DATABASE_USER" or "app"
start(os.getenv "APP_COMMAND" or "true")

local database = { user = os.getenv "APP_DATABASE_USER" }
dozor.spawn("program", { { command = "true", ready = { exit = 0 }, env = database } })
LUA
  run 0 "$dozor" run purpose.lua
}

run_tests \
  unset_variable_does_not_run_a_program_as_root \
  unset_variable_of_a_config_does_not_run_a_program_as_root \
  unset_variable_is_followed_to_the_user_and_named \
  program_without_a_user_on_purpose_runs_as_root \
  env_file_is_read_with_the_rights_of_the_programs_user \
  postgresql_stops_cleanly_through_its_stop_command \
  program_has_the_groups_and_variables_of_its_user \
  loader_variables_apply_only_after_the_change_of_user \
  program_and_probe_inherit_only_path_locale_and_time_zone \
  env_reaches_the_program_unchanged_but_neither_root_nor_a_command_line \
  cwd_below_a_closed_folder_fails_the_start \
  path_that_looks_like_a_variable_fails_the_start \
  program_inherits_no_open_file_of_the_node \
  unknown_user_or_missing_privilege_fails_the_start \
  postgresql_runs_as_its_user_and_ends_with_a_killed_node
