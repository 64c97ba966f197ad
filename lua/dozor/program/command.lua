--- command.lua - turns a program's options into the words, the directory and the environment to run.

local dozor = require "dozor"
local program_options = require "dozor.program.options"

local check = dozor.check

local M = {}

local PUBLIC_VARIABLES = { PATH = true, TZ = true, LANG = true, LANGUAGE = true }

function M.is_directory(path)
  local stat = type(path) == "string" and dozor.uv.fs_stat(path)
  return stat and stat.type == "directory"
end

local function is_executable(path) return dozor.uv.fs_access(path, "X") and not M.is_directory(path) end

local function is_program(name, options)
  local cwd, path = options.cwd, options.env and options.env.PATH
  local found
  if name:sub(1, 1) == "/" then
    found = is_executable(name)
  elseif name:find "/" then
    found = is_executable(cwd .. "/" .. name)
  else
    -- sh searches after it has entered cwd, so a relative or empty entry is relative to that.
    for dir in ((path or os.getenv "PATH" or "/usr/bin:/bin") .. ":"):gmatch "([^:]*):" do
      found = found or is_executable((dir:find "^/" and dir or cwd .. "/" .. dir) .. "/" .. name)
    end
  end
  return found
end

--- Checks that the executables exist. After the start, the only symptom would be an exit code.
function M.check_executables(o)
  local stop = { command = o.stop_command }
  for prefix, owner in pairs { [""] = o, ["ready."] = o.ready, ["alive."] = o.alive, stop_ = stop } do
    local name = type(owner.command) == "table" and owner.command[1]
    if name and not is_program(name, o) then
      check.fail(prefix .. "command[1]", "an existing executable", name)
    end

    -- env(1) would take such a path for a variable, and run the first argument instead.
    if name and o.user and name:find "=" then
      check.fail(prefix .. "command[1]", "a path without '=' if user is set", name)
    end
  end
end

--- Replaces each quoted or escaped character of a shell command with "%", which has no meaning to sh. The
--- second result is true if double quotes contain a substitution, inside which quoting begins again.
local function mask_quoted(command)
  local quote, is_escaped, is_nested

  local function mask(at, char)
    if quote == '"' and (char == "`" or command:find("^%$[({]", at)) then is_nested = true end
    if is_escaped then
      is_escaped = false
    elseif char == "\\" and quote ~= "'" then
      is_escaped = true
    elseif char == quote then
      quote = nil
    elseif not quote then
      quote = char:match "['\"`]"
      if not quote then return char end
    end
    return "%"
  end

  local masked = command:gsub("()(.)", mask)
  return masked, is_nested
end

--- Makes a simple command replace its shell, so that the program gets the signals. bash does this by itself,
--- but dash does not. Returns the script, and the program if the command is simple.
local function script_of(command, options)
  local masked, is_nested = mask_quoted(command)
  if is_nested and command:find "[;&|\n]" then return command end

  -- The & of 2>&1 separates no commands, and the spaces in ${...} separate no words.
  local bare = masked:gsub("[<>]&", ">>"):gsub("%${[^${}]*}", function(text) return ("%"):rep(#text) end)
  local may_hide_lines = bare:find "%s#" and command:find "\n" -- an apostrophe in a comment is not a quote
  if may_hide_lines or bare:find "[;&|()]" or bare:find "\n[ \t]*%S" then return command end

  local exec = "exec "
  for from, word, after in bare:gmatch "()(%S+)()" do
    if word == "exec" then
      exec = ""
    elseif not word:find "^[%a_][%w_]*=" then
      local name = command:sub(from, after - 1):gsub("['\"]", "")
      if word:find "[<>}]" or not (name:find "/" or is_program(name, options)) then break end
      return command:sub(1, from - 1) .. exec .. command:sub(from), name
    end
  end
  return command
end

--- Like tostring, but does not round numbers. JSON would write a large integer with an exponent.
local function text_of(value)
  if type(value) ~= "number" or value - value ~= 0 then return tostring(value) end
  return value % 1 == 0 and ("%.0f"):format(value) or dozor.json.encode(value)
end

--- False for a variable that the shell would drop, such as "discovery.type".
local function is_shell_name(name) return name:find "^[%a_][%w_]*$" end

--- Returns the words to run, and the program, which is nil if a shell may stay in front of it.
function M.command_of(options)
  local command = options.command
  if type(command) == "string" then
    local script, name = script_of(command, options)
    return { "/bin/sh", "-c", script }, name
  end

  local list = {}
  for i, word in ipairs(command) do
    list[i] = text_of(word)
  end
  return list, list[1]
end

--- True if the program gets this variable of the node's environment.
local function is_inherited(name, options)
  if options.setpriv then return PUBLIC_VARIABLES[name] or name:find "^LC_" end
  return not (name == "PGPASSWORD" or name:find "^_?DOZOR_" or name:find "^OTEL_EXPORTER_OTLP_.*HEADERS$")
end

--- Returns the program's environment, as a table of strings by name.
local function environment_of(options)
  local all = {}
  for name, value in pairs(dozor.uv.os_environ()) do
    if is_inherited(name, options) then all[name] = value end
  end

  for name, value in pairs(options.env or {}) do
    all[name] = value and text_of(value) or nil
  end
  return all
end

--- Returns the directory and the environment of the shell that starts the program, and an env(1) prefix for
--- the variables that the shell would drop.
function M.prepare_for_own_user(options)
  local early, late = {}, {}
  for name, value in pairs(environment_of(options)) do
    local is_late = options.env and options.env[name] and not is_shell_name(name)
    table.insert(is_late and late or early, name .. "=" .. value)
  end
  if not late[1] then return options.cwd, early, {} end

  local lacks_references = (dozor.uv.fs_realpath "/usr/bin/env" or ""):find "/busybox$"
  if lacks_references then return options.cwd, early, { "/usr/bin/env", "--", unpack(late) } end

  -- As for another user, env(1) reads each assignment from a variable, and not from its command line.
  local removals, references = {}, {}
  for i, assignment in ipairs(late) do
    table.insert(early, ("ASSIGNMENT_%d=%s"):format(i, assignment))
    removals[i], references[i] = "-u ASSIGNMENT_" .. i, ("${ASSIGNMENT_%d}"):format(i)
  end
  local words = table.concat(removals, " ") .. " -- " .. table.concat(references, " ")
  return options.cwd, early, { "/usr/bin/env", "-S", words }
end

--- Like prepare_for_own_user, but the prefix applies cwd and all variables, after the change of user. If root
--- entered cwd, the program would get past a parent folder that is closed to its user.
function M.prepare_for_other_user(options)
  local cwd, err = dozor.uv.fs_realpath(options.cwd)
  if not cwd then error("cannot enter cwd: " .. err, 0) end

  -- Wrap each assignment in a variable that means nothing to root's programs, unlike LD_PRELOAD. env(1)
  -- expands the references itself, so no value appears in a command line, which every user can read.
  local wrapped, references = {}, { "--" }
  for name, value in pairs(program_options.with_defaults(environment_of(options), { PWD = cwd })) do
    local wrapper = "ASSIGNMENT_" .. #wrapped
    table.insert(wrapped, wrapper .. "=" .. name .. "=" .. value)
    table.insert(references, "${" .. wrapper .. "}")
  end

  return "/", wrapped, { "/usr/bin/env", "-i", "-C", cwd, "-S", table.concat(references, " ") }
end

return M
