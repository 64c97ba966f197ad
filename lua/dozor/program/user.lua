--- user.lua - prepares a program's options so that it runs as another user.

local dozor = require "dozor"
local program_family = require "dozor.program.family"
local program_launch = require "dozor.program.launch"
local program_options = require "dozor.program.options"

local check = dozor.check

local M = {}

local NOT_FOUND = 2 -- an exit code of getent(1)
local KILL_SETGID_SETUID = 0xe0 -- a mask of capabilities(7)

--- A bash script that runs a command as the user $1 with the group $2. It first closes the descriptors that
--- root has opened without FD_CLOEXEC, as a C library may. sh cannot close a descriptor above 9.
M.CHANGE_USER = [[
for fd in /proc/self/fd/*; do fd=${fd##*/}; ((fd <= 2)) || exec {fd}>&-; done
exec /usr/bin/setpriv --reuid="$1" --regid="$2" --init-groups --inh-caps=-all -- "${@:3}"]]

--- Returns the fields of a user's entry in passwd(5). A command reads it, because a lookup in a directory
--- service would block the worker.
local function look_up_user(user)
  local ok, outcome, run =
    program_launch.run_command({ command = { "/usr/bin/getent", "passwd", "--", user } }, "infinity")
  local is_unknown = tonumber(user) or run and run.ended.exit_code == NOT_FOUND -- getent accepts a uid too
  if is_unknown then check.fail("user", "the name of an existing user", user) end
  if not (ok and run) then error(("cannot look up the user %s: %s"):format(user, outcome), 0) end
  return run.last_line:match "^(.-):.-:(%d+):(%d+):.*:(.-):(.-)$"
end

--- Runs an empty command as the other user, so that any obstacle fails the start, which without `ready` does
--- not wait for the program.
local function check_change_of_user(o)
  local function try_in(cwd)
    return program_launch.run_command(
      { command = { "/bin/sh", "-c", ":" }, setpriv = o.setpriv, cwd = cwd },
      "infinity"
    )
  end

  local ok, outcome = try_in(o.cwd)
  if ok then return end

  if try_in "/" then
    local form = "a directory that the user %s can reach and enter (the default is the project's folder)"
    check.fail("cwd", form:format(o.user), dozor.uv.fs_realpath(o.cwd) or o.cwd)
  end
  error(("cannot change to the user %s: %s"):format(o.user, outcome), 0)
end

--- Adds the user's variables to `o.env`, and sets `o.setpriv` to the words that change the user, if needed.
--- libuv's own options would drop the supplementary groups. setpriv runs nothing if a change fails.
function M.apply_user(o)
  local name, uid, gid, home, shell = look_up_user(o.user)
  o.env = program_options.with_defaults(o.env, { HOME = home, USER = name, LOGNAME = name, SHELL = shell })
  if tonumber(uid) == dozor.uv.getuid() then return end

  -- Without CAP_KILL, the program would start but could not be stopped.
  local mask = program_family.read_proc(dozor.uv.os_getpid(), "status"):match "\nCapEff:%s*%x*(%x%x)" or "0"
  if bit.band(tonumber(mask, 16), KILL_SETGID_SETUID) ~= KILL_SETGID_SETUID then
    local expected = "the node's own user, unless the node is root with CAP_SETUID, CAP_SETGID and CAP_KILL"
    check.fail("user", expected, o.user)
  end

  o.setpriv = { "/bin/bash", "-p", "-c", M.CHANGE_USER, "bash", name, gid }
  check_change_of_user(o)
end

return M
