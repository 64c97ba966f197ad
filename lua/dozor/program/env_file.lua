--- env_file.lua - reads and parses the file of a program's option `env_file`.
---
--- systemd, sh and the dotenv libraries disagree about `$`, `\` and `#`, so a line whose meaning would depend
--- on the reader is an error. The exception is ${NAME} for a name that the file has already set, which nobody
--- writes by accident. An error names the line and never quotes it, because any part of it may be a secret.

local dozor = require "dozor"
local program_launch = require "dozor.program.launch"

local M = {}

local MAX_BYTES = 131072 -- Linux's limit for one variable
M.READ_BYTES = MAX_BYTES + 1 -- enough to notice that a file is too large
local BYTE_ORDER_MARK = "\239\187\191"
local REFERENCE = "%${([%w_]+)}"
local ADVICE = "; write the value out, or put it in single quotes to keep it literally"

-- ------------------------------------------------------------------------------------------------ parsing --

local function trim(text) return text:sub(text:find "[^ \t]" or #text + 1):match "^.*[^ \t]" or "" end

--- Returns a value that is not in single quotes with its references replaced, or nil and its problem.
local function expand(value, file)
  -- Replace each known reference with "x" first, so that the checks do not apply to the inserted text.
  local unexpanded = value:gsub(REFERENCE, function(name)
    file.inserted_bytes = file.inserted_bytes + #(file.variables[name] or "")
    return file.variables[name] and "x"
  end)

  if unexpanded:find(REFERENCE) then return nil, "no earlier line sets the name in ${NAME}" .. ADVICE end
  if unexpanded:find "%$[%w_{(]" then return nil, "only ${NAME}, with braces, is expanded" .. ADVICE end
  if unexpanded:find "\\" then return nil, "a backslash is not an escape" .. ADVICE end
  if file.inserted_bytes > MAX_BYTES then
    return nil, ("it expands to more than %d bytes"):format(MAX_BYTES)
  end
  return (value:gsub(REFERENCE, file.variables))
end

--- Reads an unquoted value that begins at `at`. Returns the value, the position of the next line, and the
--- problem, if there is one.
local function read_bare(text, at)
  local line, after = text:match("^([^\n]*)\n()", at)
  local comment_at = (line .. " "):find "[ \t]#[ \t]"
  local value = trim(line:sub(1, comment_at or -1))

  if value:find "#" then return nil, nil, "# may begin a comment" .. ADVICE end
  if value:find "^`" then return nil, nil, "commands are not run" .. ADVICE end
  return value, after
end

--- Like `read_bare`, for a value that begins with a quote. It may span lines.
local function read_quoted(text, at)
  local quote = text:sub(at, at)
  local closing_at = text:find(quote, at + 1, true)
  if not closing_at then return nil, nil, "the quote is not closed" end

  local value = text:sub(at + 1, closing_at - 1)
  local rest, after = text:match("^([^\n]*)\n()", closing_at + 1)
  if rest:find "^[ \t]*$" or rest:find "^[ \t]+#" then return value, after end
  return nil, nil, value:find "\\$" and "a backslash does not escape a quote" or "text follows the quote"
end

--- Reads a blank line, a comment, or an assignment into `file.variables`. Returns the next position, and
--- the problem, if there is one.
local function read_entry(text, at, file)
  local after_blank = text:match("^[ \t]*\n()", at) or text:match("^[ \t]*#[^\n]*\n()", at)
  if after_blank then return after_blank end

  at = text:match("^[ \t]*export[ \t]+()", at) or at
  local name, value_at = text:match("^[ \t]*([%a_][%w_]*)[ \t]*=()", at)
  if not name then return nil, "expected NAME=value, with only letters, digits and _ in the name" end

  local quote_at = text:match("^[ \t]*()['\"]", value_at)
  local value, after, problem = (quote_at and read_quoted or read_bare)(text, quote_at or value_at)
  local is_literal = quote_at and text:sub(quote_at, quote_at) == "'"
  if value and not is_literal then
    value, problem = expand(value, file)
  end

  -- sh starts every program. It would exit with a message that quotes the value.
  local breaks_shell = name == "OPTIND" and value and not (value:find "^%d+$" and #value < 10)
  if breaks_shell then return nil, "OPTIND must be a small number, because sh uses it" end

  file.variables[name] = value
  return after, problem
end

--- Returns the variables by name, or nil and what is wrong.
---@param text string
---@return table<string, string>?, string?
function M.parse(text)
  if #text > MAX_BYTES then return nil, ("it has more than %d bytes"):format(MAX_BYTES) end
  if text:find "%z" then return nil, "it is not a text file in UTF-8" end
  text = text:gsub("^" .. BYTE_ORDER_MARK, ""):gsub("\r\n?", "\n") .. "\n"

  local file, at = { variables = {}, inserted_bytes = 0 }, 1
  while at <= #text do
    local after, problem = read_entry(text, at, file)
    if problem then
      local _, lines_before = text:sub(1, at - 1):gsub("\n", "")
      return nil, ("line %d: %s"):format(lines_before + 1, problem)
    end
    at = assert(after)
  end
  return file.variables
end

-- ------------------------------------------------------------------------------------------------ reading --

--- What is needed to read a program's file. It contains none of the file's values.
---@class dozor.program.EnvFile
---@field name string as the option gives it
---@field path string
---@field reader { cwd: string, user: string?, setpriv: string[]? }
---@field stamp? string the file's state just before the program's start

--- Returns a string that changes when the file is written or replaced. The file is not opened.
local function stamp_of(path)
  local stat = dozor.uv.fs_stat(path)
  return stat and ("%d %d %d %d"):format(stat.ino, stat.size, stat.mtime.sec, stat.mtime.nsec)
end

---@param o table a program's options, with `cwd` resolved and its user applied
---@return dozor.program.EnvFile
function M.locate(o)
  local path = o.env_file
  if not path:find "^/" then path = (dozor.uv.fs_realpath(o.cwd) or o.cwd) .. "/" .. path end

  local reader = { cwd = o.cwd, user = o.user, setpriv = o.setpriv }
  return { name = o.env_file, path = path, reader = reader, stamp = stamp_of(path) }
end

---@param file dozor.program.EnvFile
function M.has_changed(file) return stamp_of(file.path) ~= file.stamp end

--- Returns the file's variables, or nil, a message that names the file, and whether the time ran out. Waits,
--- and raises `overloaded` if no file descriptors are free.
---
--- A command of the program's user reads the file. If root did, that user could replace the file with a link
--- to root's secrets.
---@param file dozor.program.EnvFile
---@param timeout_ms number|"infinity"
---@return table<string, string>?, string?, boolean?
function M.read(file, timeout_ms)
  local command = { "/bin/sh", "-c", 'command -p head -c "$0" <"$1"', M.READ_BYTES, file.path }
  local reader = { command = command, cwd = file.reader.cwd, setpriv = file.reader.setpriv }
  local chunks = {}
  local is_read, outcome, ended = program_launch.run_command(reader, timeout_ms, chunks)

  local variables, problem
  if is_read then
    variables, problem = M.parse(table.concat(chunks))
  else
    local who = file.reader.user and "the user " .. file.reader.user or "the node"
    problem = ("%s cannot read it: %s"):format(who, outcome:match "^.*: (.*)$" or outcome)
  end

  if variables then return variables end
  return nil, ("env_file %s: %s"):format(file.path, problem), is_read == false and not ended
end

return M
