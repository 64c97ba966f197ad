--- lost_children.lua - finds the workflows that wait for a child which will never report, because it has been
--- stopped, or its record or a message has been deleted. No index leads to them, so `dozor status` continues
--- a search in the background, which pauses for much longer than it works.

local core = require "dozor.core"
local log = require "dozor.log"
local messages = require "dozor.inspect.messages"
local machine = require "dozor.workflow.machine"
local nodes = require "dozor.control.nodes"
local paths = require "dozor.runtime.path"
local records = require "dozor.inspect.records"
local steps = require "dozor.workflow.steps"
local util = require "dozor.runtime.util"
local workflow_records = require "dozor.inspect.workflow_records"

local M = {}

local PARENTS, AT_ONCE = 200, 20 -- of one supervisor in one search; and children that are read together
local QUERY_MS, WAIT_MS = 60000, 500
local PAUSE_FACTOR, POLLED_PAUSE_FACTOR = 50, 1000 -- how much longer than a search the pause after it is
local REMEMBERED = 10
local HAS_CHILDREN = { "workflow.dozor_run.step.supervisor", ">", "" }

local suspects = {} -- the results of `find`, by the parent's path
local cursors = {} -- where the search of each supervisor continues
local failure -- the error of the last search, if it has failed
local ended_at, took_ms = 0, 0 -- of the last search, on the clock of `core.now`; infinite during a search

--- Returns the paths of the children that a workflow is waiting for.
---@param workflow? dozor.workflow.Saved
---@return string[]
function M.awaited(workflow)
  local list, children = {}, workflow and steps.children_of(workflow.dozor_run)
  if not children then return list end

  for i, id in ipairs(children.ids) do
    list[i] = paths.join(paths.escape(children.supervisor), id)
  end
  return list
end

--- Returns "stopped" or "live" for an unfinished workflow.
local function condition_of(path)
  local record = records.read(path) or {}
  local workflow = workflow_records.workflow_of(record.state)
  if not (workflow and machine.is_unfinished(workflow)) then return nil end
  return record.desired_state == "stopped" and "stopped" or "live"
end

--- Returns "stopped" or "lost" if the child will not report to its parent, and otherwise nil. A child is
--- first a message to itself, then an unfinished record, then a message to its parent, and then a row of the
--- parent. Each change is one commit, so reading in the same order cannot miss a healthy child.
---@param parent string
---@param child string
---@return "stopped"|"lost"|nil
function M.problem_of(parent, child)
  local has_message = messages.count(child) > 0
  local condition = condition_of(child)
  if condition == "live" then return nil end
  if not condition and (has_message or messages.count(parent) > 0) then return nil end

  if not util.set_of(M.awaited(workflow_records.read(parent)))[child] then return nil end
  return condition and "stopped" or "lost"
end

local function examine(pair)
  if suspects[pair.parent] or condition_of(pair.child) == "live" then return end
  local problem = M.problem_of(pair.parent, pair.child)
  if not problem then return end

  if #util.sorted_keys(suspects) < REMEMBERED then
    suspects[pair.parent] = util.merge(pair, { problem = problem })
  end
end

local function search_supervisor(path)
  local options = { limit = PARENTS, timeout_ms = QUERY_MS, after = cursors[path] }
  local parents, after = workflow_records.page(path, { workflow_records.UNFINISHED, HAS_CHILDREN }, options)
  if not parents then log.warn("the search for lost child workflows has timed out", { supervisor = path }) end

  local families = {}
  for _, record in ipairs(parents or {}) do
    for _, child in ipairs(M.awaited(record.workflow)) do
      table.insert(families, { parent = record.path, child = child })
    end
  end

  for from = 1, #families, AT_ONCE do
    nodes.run_all(table.move(families, from, from + AT_ONCE - 1, 1, {}), examine)
  end
  cursors[path] = after
end

local function search_all()
  for _, path in ipairs(workflow_records.supervisors()) do
    search_supervisor(path)
  end
end

--- Runs a search, and records its outcome. A failed search is repeated without a pause.
local function search()
  local began = core.now()
  -- The infinite end time keeps `find` from starting a second search while this one runs.
  ended_at = math.huge
  local ok, err = pcall(search_all)

  failure = not ok and err
  ended_at = core.now()
  took_ms = ok and math.min(ended_at - began, QUERY_MS) or 0
end

--- Returns up to REMEMBERED parents whose child has a problem now. This node's store must be open.
--- Raises if the last search has failed.
---@param is_polled? boolean the caller asks every few seconds, so it causes fewer searches
---@return { parent: string, child: string, problem: "stopped"|"lost" }[]
function M.find(is_polled)
  local pause_ms = took_ms * (is_polled and POLLED_PAUSE_FACTOR or PAUSE_FACTOR)
  if core.now() >= ended_at + pause_ms then nodes.try(search, true, WAIT_MS) end
  if failure then error(failure, 0) end

  local list, found = util.sorted_values(suspects, "parent"), {}
  local function reexamine(pair) pair.problem = M.problem_of(pair.parent, pair.child) end
  nodes.at_once(list, reexamine, WAIT_MS)

  for _, pair in ipairs(list) do
    if pair.problem then
      table.insert(found, pair)
    else
      suspects[pair.parent] = nil
    end
  end
  return found
end

return M
