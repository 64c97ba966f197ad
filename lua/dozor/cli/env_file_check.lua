--- env_file_check.lua - checks a program's `env_file` for `dozor check` and for a reload. No host runs here,
--- so the file is read by a command for which this module blocks.

local program_env_file = require "dozor.program.env_file"
local program_options = require "dozor.program.options"
local program_user = require "dozor.program.user"

local M = {}

--- Prints at most $3 bytes of the file $2, or the reason why it cannot, and then a line with the exit code.
--- If $1 is another user, the script $4 changes to that user first, as at the program's start. That user can
--- inspect the command, so it must not keep the caller's directory, terminal or open files.
local READ = [[
user=$1 file=$2 change_user=$4
case $file in /*) ;; *) file=$(pwd -P)/$file ;; esac
cd / || exit
set -- head -c "$3" -- "$file"
if [ -n "$user" ] && [ "$(id -u -- "$user")" != "$(id -u)" ]; then
  set -- setsid bash -p -c "$change_user" bash "$user" "$(id -g -- "$user")" "$@"
fi
timeout 5 "$@"; printf '\n%d' $?]]

local results = {} -- by user and path; the instances of a program usually share both

local function quoted(word) return "'" .. tostring(word):gsub("'", [['\'']]) .. "'" end

local function check(user, path)
  local form = "env -i PATH=/usr/bin:/bin sh -c %s sh %s %s %d %s </dev/null 2>&1"
  local limit, change_user = program_env_file.READ_BYTES, quoted(program_user.CHANGE_USER)
  local pipe = assert(io.popen(form:format(quoted(READ), quoted(user), quoted(path), limit, change_user)))
  local output, code = pipe:read("*a"):match "^(.*)\n(%d+)$"
  pipe:close()

  if code ~= "0" then
    local reason = (output or ""):match "^.*: ([^\n]*)" or "it does not end"
    return { problem = ("env_file %s cannot be read here: %s"):format(path, reason) }
  end

  local _, problem = program_env_file.parse(output)
  return { problem = problem and ("env_file %s: %s"):format(path, problem), is_certain = true }
end

--- Returns what is wrong with a program's file, if anything, and whether its start is certain to fail. A file
--- that cannot be read may be on another machine, or an earlier child may write it.
---@param options table invalid ones are left to the check of the options
---@param config_path string
---@return string? problem
---@return boolean? is_certain
function M.problem_of(options, config_path)
  local is_valid, o = pcall(program_options.check_options, options) ---@type boolean, any
  if not (is_valid and o.env_file) then return nil end

  local path = o.env_file
  for _, folder in ipairs { o.cwd, config_path:match "^(.*)/" or "." } do
    if not path:find "^/" and folder ~= "." then path = folder .. "/" .. path end
  end

  local key = (o.user or "") .. "\0" .. path
  results[key] = results[key] or check(o.user or "", path)
  return results[key].problem, results[key].is_certain
end

return M
