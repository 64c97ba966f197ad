--- work.lua - the work of each supervisor's children: how much has finished and failed, and what is stalled.
--- The core counts it on the node where it runs (core/proc/work.h).

local core = require "dozor.core"
local deadlock = require "dozor.runtime.deadlock"
local nodes = require "dozor.control.nodes"
local root_label = require("dozor.runtime.path").root_label
local util = require "dozor.runtime.util"

local M = {}

local ACTIVITY_MS = 300
local LISTED = 20 -- of a node's supervisors with stalled work
local MAX_FAILING = 100

--- The work on this node of one supervisor's children, or of unsupervised processes.
---@class dozor.inspect.Account
---@field path? string the supervisor's
---@field name? string without a supervisor: a behaviour or a pid; empty for the account of stalled work
---@field finished integer not counted without a supervisor
---@field failed integer
---@field former_finished integer of a root: the totals of the supervisors below it that are gone
---@field former_failed integer
---@field oldest_ms integer the age of the oldest unfinished work, or 0
---@field recent? dozor.inspect.RecentWork if work has failed in the last 10 minutes
---@field stalled? dozor.inspect.Stalled

--- The work since a failure some time before the last one.
---@class dozor.inspect.RecentWork
---@field finished integer
---@field failed integer
---@field failed_attempts integer the part of `failed` that were attempts of workflows
---@field first_ms integer the age of the first failure
---@field ages_ms integer[] of the last five failures
---@field reason string of the last failure

--- The oldest work of an account that has exceeded its limit.
---@class dozor.inspect.Stalled
---@field count integer of all the account's stalled work
---@field age_ms integer
---@field pid dozor.Pid
---@field path? string the child that the process is, or is a part of
---@field supervisor? string the account's path, added by `of_node`; for a job's subtree, above the job
---@field mailbox integer
---@field is_attempt boolean
---@field callback? string added by `describe`, unless the process's worker does not reply
---@field waits_for? string likewise

---@class dozor.inspect.Work
---@field finished integer
---@field failed integer
---@field oldest_ms? integer

---@class dozor.inspect.Failures: dozor.health.Series `subject` is the supervisor, if `path` is not empty
---@field finished integer in the same time as the `count` failures
---@field attempts integer the part of `count` that were attempts of workflows

---@param account dozor.inspect.Account
---@return dozor.inspect.Failures
local function failures_of(account)
  local recent, now = assert(account.recent), core.wall_ms()
  local series =
    { subject = account.path or account.name, path = account.path or "", times = {}, worked_at = 0 }
  for i, age_ms in ipairs(recent.ages_ms) do
    series.times[i] = now - age_ms
  end
  series.since, series.attempts = now - recent.first_ms, recent.failed_attempts
  return util.merge(series, { count = recent.failed, finished = recent.finished, reason = recent.reason })
end

--- Asks each process what it is doing, and leaves out the waits for the store, which have their own checks.
---@return dozor.inspect.Stalled[]
local function describe(stalled)
  local function activity_of(work) return deadlock.activity(work.pid, nil, ACTIVITY_MS) end
  local activities, list = nodes.try_all(stalled, activity_of, ACTIVITY_MS), {}
  for i, work in ipairs(stalled) do
    local activity = activities[i] or {}
    work.callback, work.waits_for = activity.callback, activity.waits_for
    if work.waits_for ~= "store" then table.insert(list, work) end
  end
  return list
end

--- Returns this node's figures by supervisor, its recent failures, and each supervisor's oldest stalled work.
---@return { work: table<string, dozor.inspect.Work>, failures: dozor.inspect.Failures[],
---   stalled: dozor.inspect.Stalled[] }
function M.of_node()
  local work, failures, stalled = {}, {}, {}
  for _, account in ipairs(core.work_accounts()) do
    local oldest_ms = account.oldest_ms > 0 and account.oldest_ms or nil
    if account.path and (oldest_ms or account.finished + account.failed > 0) then
      work[account.path] = { finished = account.finished, failed = account.failed, oldest_ms = oldest_ms }
    end
    if account.recent then table.insert(failures, failures_of(account)) end
    if account.stalled then
      table.insert(stalled, util.merge(account.stalled, { supervisor = account.path }))
    end
  end

  failures = util.top(failures, "count", MAX_FAILING)
  return { work = work, failures = failures, stalled = describe(util.top(stalled, "age_ms", LISTED)) }
end

--- Returns this node's figures by the root supervisor's label. Roots beyond `max_roots` count as "other".
---@param max_roots integer
---@return table<string, dozor.inspect.Work>
function M.by_root(max_roots)
  local roots, count = {}, 0
  local function add(label, account)
    if not roots[label] and count >= max_roots then label = "other" end
    if not roots[label] then
      roots[label], count = { finished = 0, failed = 0, oldest_ms = 0 }, count + 1
    end
    local root = roots[label]
    root.finished = root.finished + account.finished + account.former_finished
    root.failed = root.failed + account.failed + account.former_failed
    root.oldest_ms = math.max(root.oldest_ms, account.oldest_ms)
  end
  for _, account in ipairs(core.work_accounts()) do
    if account.path then add(root_label(account.path), account) end
  end
  return roots
end

return M
