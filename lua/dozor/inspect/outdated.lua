--- outdated.lua - finds the processes of this node that run other code than a new process would get. Each
--- worker compares the revisions of its own processes (core/host/ranking.h).

local core = require "dozor.core"
local find = require "dozor.inspect.find"
local nodes = require "dozor.control.nodes"
local request = require "dozor.runtime.request"
local sources = require "dozor.runtime.sources"
local util = require "dozor.runtime.util"

local M = {}

local WORKER_MS = 10000
local NO_REVISION = -1
local SAMPLES, SAMPLE_MS = 20, 300

---@class dozor.inspect.Outdated
---@field pid dozor.Pid
---@field behavior string
---@field file string the changed file that is the reason
---@field supervisor? dozor.Pid
---@field keeps? "unsupervised"|"temporary" why a reload does not restart the process

--- Returns the revision that each reloaded behaviour should have, and the file that is the reason.
local function wanted_revisions(reading)
  local revisions, files = {}, {}
  for key, revision in pairs(sources.facts().reloads.current) do
    if not sources.module_of(key) then
      revisions[key], files[key] = revision.number, revision.reason
    end
  end
  if not reading or reading.taken then return revisions, files end

  for name, file in pairs(util.merge(util.merge({}, reading.report.behaviors), reading.report.removed)) do
    revisions[name], files[name] = NO_REVISION, file
  end
  return revisions, files
end

local function page_of(thread, revisions, first_slot, timeout_ms)
  local args = { thread = thread.index, by = "outdated", limit = 1, first_slot = first_slot }
  args.marks = core.pack(revisions, "revisions")
  return request.call(core.system(), request.PROCESSES, args, timeout_ms)
end

local function threads() return request.call(core.system(), request.STATS_HOST).workers end

local function is_temporary(child) return child.spec ~= nil and child.spec.restart == "temporary" end

--- Returns the set of the pids of a supervisor's temporary children, which is empty if it has gone.
local function temporary_children(sup)
  local ok, result = pcall(find.select_children, sup, function(child) ---@type boolean, any
    return is_temporary(child) and child.pid
  end)
  if not ok and not find.GONE[result.code] and result.code ~= "noconnection" then error(result, 0) end
  return util.set_of(ok and result or {})
end

--- Returns the outdated processes, and those that taking the reading would make so. Only processes of a named
--- behaviour are known. Waits, and raises `timeout` if a worker or a supervisor does not respond.
---@param reading? dozor.runtime.Reading
---@return dozor.inspect.Outdated[]
function M.list(reading)
  local list, revisions, files = {}, wanted_revisions(reading)
  for _, thread in ipairs(next(revisions) and threads() or {}) do
    local slot = 0
    repeat
      local page = page_of(thread, revisions, slot, WORKER_MS)
      util.append(list, page.list)
      slot = page.next_slot
    until slot == 0
  end

  local temporary = {}
  for _, entry in ipairs(list) do
    local sup = entry.supervisor
    entry.file = files[entry.behavior]
    if sup then
      temporary[sup] = temporary[sup] or temporary_children(sup)
      entry.keeps = temporary[sup][entry.pid] and "temporary" or nil
    else
      entry.keeps = "unsupervised"
    end
  end
  return list
end

--- Returns the sorted behaviours of the outdated children that a reload would restart. It is quick enough for
--- `dozor status`, because it asks supervisors about only a few processes of each behaviour.
---@return string[]
function M.behaviors()
  local revisions, samples, counts, found = wanted_revisions(), {}, {}, {}
  if not next(revisions) then return found end

  local function first_page(thread) return page_of(thread, revisions, 0, SAMPLE_MS) end
  for _, page in pairs(nodes.try_all(threads(), first_page, SAMPLE_MS)) do
    for _, entry in ipairs(page.list) do
      local count = counts[entry.behavior] or 0
      if entry.supervisor and count < SAMPLES then
        counts[entry.behavior] = count + 1
        table.insert(samples, entry)
      end
    end
  end

  nodes.at_once(samples, function(entry)
    local child = request.call(entry.supervisor, request.CHILD, entry.pid, SAMPLE_MS)
    if child and not is_temporary(child) then found[entry.behavior] = true end
  end, SAMPLE_MS)
  return util.sorted_keys(found)
end

return M
