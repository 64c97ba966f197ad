--- profile.lua - `dozor profile`: runs profiler.lua on each node, and prints where the CPU time has gone.

local core = require "dozor.core"
local json = require "dozor.json"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local ranked = require("dozor.inspect.profiler").ranked
local serve = require "dozor.control.serve"
local spawn = require "dozor.runtime.spawn"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local DEFAULT_SECONDS, MIN_SECONDS, MAX_SECONDS = 10, 0.1, 600
local REPORT_MS = 5000 -- how long a node may take to send its profile
local SHOWN_LINES, SHOWN_CHILDREN, SHOWN_SUPERVISORS = 15, 10, 5

local function seconds_of(option)
  if option == nil then return DEFAULT_SECONDS end
  local seconds = type(option) == "string" and tonumber(option)
  if seconds and seconds >= MIN_SECONDS and seconds <= MAX_SECONDS then return seconds end
  return serve.refuse("--seconds must be a number from 0.1 to 600, got '%s'", tostring(option))
end

local function sample_nodes(only, duration_ms)
  local command = core.self()
  return nodes.on_each(only, duration_ms + REPORT_MS, function(node)
    -- A timeout would kill the starting process. A late one exits by itself, because it monitors the command.
    local options = { node = node, name = "$profiler", own_worker = true, timeout_ms = "infinity" }
    local ok, pid = pcall(spawn.hidden, "@profiler", { command, duration_ms }, options) ---@type boolean, any
    if not ok then error(pid.code == "name_taken" and "another profile is running" or pid, 0) end
    return process.call(pid, true, "infinity")
  end)
end

--- Adds up one list of the nodes' profiles. An entry keeps the other fields of its most expensive part.
local function merged(replies, name)
  local parts, entries = {}, {}
  for _, reply in ipairs(replies) do
    for _, entry in ipairs(reply.value[name]) do
      if name == "children" then entry.node = reply.node end
      parts[#parts + 1] = entry
    end
  end

  for _, part in ipairs(ranked(parts)) do
    local entry = entries[part.name]
    if entry then entry.ms = entry.ms + part.ms end
    entries[part.name] = entry or part
  end
  return json.list(ranked(entries))
end

local function merge(replies, seconds)
  local profile = { seconds = seconds, nodes = json.list {}, cpu_ms = 0, lua_ms = 0 }
  for _, reply in ipairs(replies) do
    table.insert(profile.nodes, reply.node)
    profile.cpu_ms = profile.cpu_ms + reply.value.cpu_ms
  end

  for _, name in ipairs { "lines", "supervisors", "children", "stacks" } do
    profile[name] = merged(replies, name)
  end

  for _, line in ipairs(profile.lines) do
    profile.lua_ms = profile.lua_ms + line.ms
  end
  return profile
end

local function percent(ms, profile) return ("%.0f %%"):format(100 * ms / profile.cpu_ms) end

local function print_table(out, profile, entries, heading, cells_of)
  local rows = { util.append({ "CPU", "SHARE" }, heading) }
  for _, entry in ipairs(entries) do
    rows[#rows + 1] =
      util.append({ text.number(entry.ms) .. " ms", percent(entry.ms, profile) }, cells_of(entry))
  end
  out("\n%s", text.lines(text.columns(rows, { true, true })))
end

local function print_profile(out, profile)
  local form = "%g s on %s: the workers used %s ms of CPU time"
  out(form, profile.seconds, text.plural(#profile.nodes, "node"), text.number(profile.cpu_ms))
  if profile.lua_ms == 0 then return out ", none of it in Lua code or C callbacks\n" end
  out(", %s of it in Lua code or C callbacks\n", percent(profile.lua_ms, profile))

  local function line_cells(line) return { line.name, text.line(line.source or "", 80) } end
  local function supervisor_cells(supervisor) return { supervisor.name } end
  local function child_cells(child)
    return { text.line(child.name, 300), text.short(child.node), child.line, text.line(child.message or "") }
  end

  local supervisors = util.first(profile.supervisors, SHOWN_SUPERVISORS)
  local children = util.first(profile.children, SHOWN_CHILDREN)
  print_table(out, profile, util.first(profile.lines, SHOWN_LINES), { "LINE", "SOURCE" }, line_cells)
  print_table(out, profile, supervisors, { "SUPERVISOR" }, supervisor_cells)
  print_table(out, profile, children, { "CHILD", "NODE", "HOTTEST LINE", "MESSAGE" }, child_cells)
end

---@param client dozor.control.Client
function M.profile(client)
  local options = client.options
  local seconds = seconds_of(options.seconds)
  if options.json and options.folded then serve.refuse "--json and --folded cannot be combined" end

  local replies, silent = sample_nodes(options.node, seconds * 1000)
  nodes.print_silent(client.err, silent)
  if not replies[1] then return 1 end

  local is_complete = #silent == 0
  for _, reply in ipairs(replies) do
    local missed = reply.value.missed_workers
    if missed > 0 then
      client.err("dozor: %s has no CPU timer for %s\n", reply.node, text.plural(missed, "worker"))
      is_complete = false
    end
  end

  local profile = merge(replies, seconds)
  if options.json then
    client.json(profile)
  elseif options.folded then
    for _, stack in ipairs(profile.stacks) do
      client.out("%s %d\n", stack.name, stack.ms)
    end
  else
    print_profile(client.out, profile)
  end
  return is_complete and 0 or 1
end

return M
