--- modules.lua - measures the memory that is kept alive by modules and by behaviour files. That memory
--- belongs to no process's state.

local core = require "dozor.core"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local sources = require "dozor.runtime.release.sources"
local spawn = require "dozor.runtime.spawn"
local util = require "dozor.runtime.util"

local M = {}

local MIN_BYTES = 2 ^ 20 -- a file is reported if it keeps at least this much on all workers together
local MAX_FIELDS, MAX_VALUES = 1000, 50000 -- these limit the search in `list_variables`

local function is_users_function(value)
  return type(value) == "function" and debug.getinfo(value, "S").source:find "^@" ~= nil
end

--- Lists the modules and behaviour files that this worker has loaded. Returns three results: a list of the
--- values that these files have returned; a table that maps each value to its file's title (the name shown to
--- the operator); and a function that adds an entry to both the list and the table. dozor's own modules have
--- `false` instead of a title.
---
--- Memory that several values share is attributed to the first of them in the list (`core.weigh`). dozor's
--- own modules come first, so any memory that they share with a user's file is attributed to dozor.
local function list_files()
  local values, title_of, users = {}, {}, {}

  local function add(value, title)
    if title_of[value] ~= nil then return end
    title_of[value] = title
    table.insert(values, value)
  end

  for name, value in pairs(package.loaded) do
    local title = name == "_G" and "global variables" or "module " .. tostring(name)
    if (title .. "."):find "^module dozor%." then
      add(value, false)
    else
      users[title] = value
    end
  end

  for _, title in ipairs(util.sorted_keys(users)) do
    add(users[title], title)
  end
  for _, name in ipairs(util.sorted_keys(sources.compiled)) do
    add(sources.compiled[name], "behaviour " .. name)
  end
  return values, title_of, add
end

--- Like `list_files`, but also lists the functions of the users' files, and the tables in those functions'
--- upvalues. Without these entries, a module's private table would be attributed to any file that comes
--- earlier in the list and refers to one of the module's functions.
local function list_variables()
  local values, title_of, add = list_files()

  local function add_functions(file)
    local count = 0
    for _, field in next, file do
      if is_users_function(field) then add(field, title_of[file]) end
      count = count + 1
      if count == MAX_FIELDS then break end
    end
  end

  local function add_upvalues(fn)
    for i = 1, debug.getinfo(fn, "u").nups do
      local _, value = debug.getupvalue(fn, i)
      if type(value) == "table" or is_users_function(value) then add(value, title_of[fn]) end
    end
  end

  for i = 1, #values do
    if title_of[values[i]] and type(values[i]) == "table" then add_functions(values[i]) end
  end
  for _, value in ipairs(values) do -- the list grows meanwhile
    if #values < MAX_VALUES and title_of[value] and is_users_function(value) then add_upvalues(value) end
  end
  return values, title_of
end

--- The body of the process "@modules". Replies to one call with a table that maps the title of each file on
--- this worker to the bytes that the file keeps alive.
function M.serve()
  local call = process.receive(10000)
  if not call then return end

  local values, title_of = list_variables()
  local sizes, bytes = util.append({}, values), {}
  core.weigh(sizes)

  for i, value in ipairs(values) do
    local title = title_of[value]
    if title then bytes[title] = (bytes[title] or 0) + sizes[i] end
  end
  process.reply(call.from, bytes)
end

--- Returns a table that maps the title of each large module or behaviour file to the bytes that it keeps
--- alive, summed over `workers`.
---@param workers integer[]
---@param timeout_ms number a worker that does not reply within this time is left out
---@return table<string, integer>
function M.largest(workers, timeout_ms)
  local function ask(worker)
    return process.call(assert(spawn.hidden("@modules", {}, { worker = worker })), true, timeout_ms)
  end

  local sums = {}
  for _, bytes in pairs(nodes.try_all(workers, ask, timeout_ms)) do
    util.add_counts(sums, bytes)
  end

  for title, bytes in pairs(sums) do
    if bytes < MIN_BYTES then sums[title] = nil end
  end
  return sums
end

return M
