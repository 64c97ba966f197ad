--- profiler.lua - the process "@profiler", which adds up one node's samples (core/vm/hooks/profile.h) for
--- `dozor profile`. Sampling ends when this process exits.

local core = require "dozor.core"
local process = require "dozor.process"
local util = require "dozor.runtime.util"

local M = {}

local MAX_ENTRIES = 10000 -- of one tally
local MAX_INPUTS = 50 -- of one child
local SOURCES = 50 -- how many of the hottest lines get their text

--- Returns the entries, the most expensive first.
---@param entries table<any, { name: string, ms: number }>
---@return table[]
function M.ranked(entries) return util.ranked(entries, "ms", "name") end

local function new_tally() return { count = 0, entries = {} } end

--- Adds CPU time to a key, and returns the key's entry. A full tally forgets its cheaper half.
local function add(tally, key, ms, limit)
  if not tally.entries[key] and tally.count == limit then
    for i, entry in ipairs(M.ranked(tally.entries)) do
      if i > limit / 2 then tally.entries[entry.name] = nil end
    end
    tally.count = limit / 2
  end

  if not tally.entries[key] then
    tally.entries[key] = { name = key, ms = 0 }
    tally.count = tally.count + 1
  end

  local entry = tally.entries[key]
  entry.ms = entry.ms + ms
  return entry
end

--- Returns the innermost frame of the user's code, which is charged for the time in dozor's own functions.
local function blamed_line(stack)
  for _, frame in ipairs(stack) do
    if not frame:find "^%[dozor%]" then return frame end
  end
  return stack[1] or "?"
end

local function folded(root, stack)
  local frames = { (root:gsub("[;%c]", "_")) }
  for i = #stack, 1, -1 do
    frames[#frames + 1] = stack[i]:gsub("[;%c]", "_")
  end
  return table.concat(frames, ";")
end

local function add_sample(tallies, sample, ms)
  local line = blamed_line(sample.stack)
  local behavior = (sample.behavior or "function"):match "[^()]+"
  local group = sample.child and sample.child:match "^(.*)/" or ("(%s)"):format(behavior)

  add(tallies.lines, line, ms, MAX_ENTRIES)
  add(tallies.stacks, folded(group, sample.stack), ms, MAX_ENTRIES)
  add(tallies.supervisors, group, ms, MAX_ENTRIES)

  local child = add(tallies.children, sample.child or ("%s %s"):format(sample.pid, group), ms, MAX_ENTRIES)
  child.lines = child.lines or new_tally()
  child.messages = child.messages or new_tally()
  add(child.lines, line, ms, MAX_INPUTS)
  if sample.message ~= "" then add(child.messages, sample.message, ms, MAX_INPUTS) end
end

local function hottest_name(tally) return (M.ranked(tally.entries)[1] or {}).name end

local function source_of(place)
  local path, number = place:match "^(.*):(%d+)$"
  local stat = path and require("dozor.uv").fs_stat(path)
  local file = stat and stat.type == "file" and io.open(path)
  if not file then return nil end

  local text
  for _ = 1, tonumber(number) do
    text = file:read "*l"
  end
  file:close()
  return text and core.redact(text:match "%S.*" or "")
end

local function report(tallies, cpu_ms, missed_workers)
  local profile = { cpu_ms = cpu_ms, missed_workers = missed_workers }
  for name, tally in pairs(tallies) do
    profile[name] = M.ranked(tally.entries)
  end

  for i = 1, math.min(#profile.lines, SOURCES) do
    profile.lines[i].source = source_of(profile.lines[i].name)
  end

  for _, child in ipairs(profile.children) do
    child.line = hottest_name(child.lines)
    child.message = hottest_name(child.messages)
    child.lines = nil
    child.messages = nil
  end
  return profile
end

--- The body of the process. It replies to one call with the profile of the following `duration_ms`.
---@param command dozor.Pid the profile ends early if this process exits
---@param duration_ms number
function M.run(command, duration_ms)
  process.monitor(command)
  local call = process.receive()
  if not call.from then return end

  local tallies =
    { lines = new_tally(), stacks = new_tally(), supervisors = new_tally(), children = new_tally() }
  local ends_at = core.now() + duration_ms
  local period_ms, missed_workers = core.profile()

  while core.now() < ends_at do
    local message = process.receive(math.max(ends_at - core.now(), 1))
    if message and not message.stack then return end
    if message then add_sample(tallies, message, message.periods * period_ms) end
  end

  process.reply(call.from, report(tallies, core.profiled_periods() * period_ms, missed_workers))
end

return M
