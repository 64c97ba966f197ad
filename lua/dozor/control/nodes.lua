--- nodes.lua - runs a function of queries.lua on the nodes of the cluster in parallel, over the existing
--- connections. On a remote node, the query runs in the process "@query", which has a dedicated worker.
---
--- A query that is late is left to finish, because a kill could cost a slow node a worker. Until it has
--- finished, this Lua state does not send the same query to that node again.

local core = require "dozor.core"
local ports = require "dozor.runtime.ports"
local process = require "dozor.process"
local spawn = require "dozor.runtime.spawn"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

--- The timeout of a query. It is shorter than the 2 s within which a command should reply.
M.LIMIT_MS = 1700

--- The timeout of a query that must visit every supervisor of a node.
M.FULL_SEARCH_MS = 20000

--- Idle "@query" processes by node. They are reused, because starting one takes 20 ms.
local idle_runners = {}

---@class dozor.control.Query
---@field node string
---@field name string
---@field args any
---@field again? boolean
---@field deadline number

--- The unfinished queries, by the helper process that waits for each.
---@type table<dozor.Pid, dozor.control.Query>
local unfinished = {}

local function raise_timeout(node) error({ code = "timeout", message = node .. " is not responding" }, 0) end

local function start_runner(node, timeout_ms)
  local pid = spawn.hidden("@query", {}, { node = node, own_worker = true, timeout_ms = timeout_ms })
  return pid or raise_timeout(node)
end

local function close_runner(pid) process.send(pid, "close") end

---@alias dozor.control.QueryCall { query: string, args: any, again: boolean? } what a runner receives
---@alias dozor.control.QueryReply { value: any, error: any }

--- Runs a query in a "@query" process on its node, and returns its result. The start has no timeout, because
--- cancelling it would kill the process.
---@param query dozor.control.Query
local function call_runner(query)
  local idle = idle_runners[query.node] or {}
  idle_runners[query.node] = idle
  local pid = query.again and table.remove(idle)
  if not pid or not process.alive(pid) then pid = start_runner(query.node, "infinity") end

  if core.now() >= query.deadline then -- the command has reported a timeout, so the query must not act now
    close_runner(pid)
    raise_timeout(query.node)
  end

  local reply = process.call(pid, { query = query.name, args = query.args, again = query.again }, "infinity")
  if query.again then idle[#idle + 1] = pid end
  if reply.error then error(reply.error, 0) end
  return reply.value
end

--- Returns the helper of a late query with the same name and node, or nil.
local function find_late(query)
  for pid, other in pairs(unfinished) do
    if other.node == query.node and other.name == query.name and other.deadline <= core.now() then
      return pid
    end
  end
end

--- Runs a query and returns its result, however late that is. Call it in a helper process of `at_once`, whose
--- exit tells other queries that this one has finished.
---@param query dozor.control.Query
local function run_query(query)
  for late in find_late, query do
    process.monitor(late)
    if not process.receive(math.max(query.deadline - core.now(), 0)) then raise_timeout(query.node) end
    unfinished[late] = nil -- its helper may have been killed
  end

  unfinished[core.self()] = query
  local ok, value = pcall(function()
    if query.node ~= core.node() then return call_runner(query) end
    return ports.queries[query.name](query.args)
  end)
  unfinished[core.self()] = nil
  if not ok then error(value, 0) end
  return value
end

--- Runs work(item) for all items concurrently. Returns when all have finished or the timeout expires.
---@return table<integer, { ok: boolean, value: any }> results by index; unfinished items have no entry
function M.at_once(items, work, timeout_ms)
  local results, left, finish = {}, #items, nil
  if left == 0 then return results end

  local function run(i)
    local ok, value = pcall(work, items[i])
    results[i] = { ok = ok, value = value }
    left = left - 1
    if left == 0 and finish then finish() end
  end

  pcall(process.await, function(done)
    finish = done
    for i = 1, #items do
      spawn.hidden(function() run(i) end)
    end
    if left == 0 then done() end
  end, timeout_ms)
  return results
end

--- Like `at_once` without a timeout, but returns only the values, and raises the first error.
---@return any[]
function M.run_all(items, work)
  local values = {}
  for i, result in ipairs(M.at_once(items, work, "infinity")) do
    if not result.ok then error(result.value, 0) end
    values[i] = result.value
  end
  return values
end

--- Like `at_once`, but returns only the values. Errors, timeouts and `false` have no entry.
---@return table<integer, any>
function M.try_all(items, work, timeout_ms)
  local values = {}
  for i, result in pairs(M.at_once(items, work, timeout_ms)) do
    values[i] = result.ok and result.value or nil
  end
  return values
end

--- Returns work(item), or nil if that raises or times out. The second result is true after a timeout.
function M.try(work, item, timeout_ms)
  local result = M.at_once({ item }, work, timeout_ms)[1]
  if not result then return nil, true end
  if result.ok then return result.value end
end

--- Returns the ids of the cluster's nodes that are not suspect.
---@return string[]
function M.responding()
  local ids = {}
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if node.status ~= "suspect" then ids[#ids + 1] = node.id end
  end
  return ids
end

local function is_selected(node, only)
  if type(only) == "table" then return only[node.id] end
  return not only or node.id == only or node.name == only
end

local WHY = {
  timeout = "is not responding",
  noconnection = "is not reachable",
  behavior_not_found = "is running a different version of dozor",
  no_available_node = "is stopping", -- a stopping node refuses remote spawns
}

--- Returns what an error says about the node that was asked, such as "is not responding".
---@return string
function M.why(err)
  return WHY[type(err) == "table" and err.code] or ("replied with an error: " .. text.reason(err))
end

--- Runs `run(node)` concurrently for every node, or only for the nodes that `only` selects.
---@param only? string|table<string, boolean> a node's name or id, or a set of ids
---@param timeout_ms number
---@param run fun(node: string): any
---@return { node: string, value: any }[] replies this node's reply first, then the others by node id
---@return { node: string, why: string, stopping?: boolean }[] silent the nodes that did not reply, and why
function M.on_each(only, timeout_ms, run)
  local wanted, replies, silent = {}, {}, {}
  for _, node in ipairs(require("dozor.cluster").nodes()) do
    if is_selected(node, only) then
      if node.status == "suspect" then
        silent[#silent + 1] = { node = node.id, why = "is not responding (suspect)" }
      else
        wanted[#wanted + 1] = node.id
      end
    end
  end

  local results = M.at_once(wanted, run, timeout_ms)
  for i, node in ipairs(wanted) do
    local result = results[i]
    if result and result.ok then
      replies[#replies + 1] = { node = node, value = result.value }
    else
      local err = result and result.value or { code = "timeout" }
      local is_stopping = type(err) == "table" and err.code == "no_available_node"
      silent[#silent + 1] = { node = node, why = M.why(err), stopping = is_stopping }
    end
  end
  return replies, silent
end

--- Runs a query on the nodes. See `on_each` for `only` and the results.
---@param query string the name of a function in queries.lua
---@param args any plain data
---@param only? string|table<string, boolean>
---@param again? boolean keep the "@query" processes, because another query will follow soon
---@return { node: string, value: any }[] replies
---@return { node: string, why: string, stopping?: boolean }[] silent
function M.query(query, args, only, again)
  local deadline = core.now() + M.LIMIT_MS
  local function run(node)
    return run_query { node = node, name = query, args = args, again = again, deadline = deadline }
  end
  return M.on_each(only, M.LIMIT_MS, run)
end

--- Prints a warning for each node that did not reply.
---@param write fun(template: string, ...: any)
---@param silent { node: string, why: string }[]
function M.print_silent(write, silent)
  for _, node in ipairs(silent) do
    write("dozor: %s %s, so it is omitted from the results\n", node.node, node.why)
  end
end

--- Runs a query on one node, and returns its result. Raises on failure.
---@param node string the node's id
---@param timeout_ms? number by default LIMIT_MS on another node, and no limit on this one
function M.query_one(query, args, node, timeout_ms)
  if node == core.node() and not timeout_ms then return ports.queries[query](args) end

  timeout_ms = timeout_ms or M.LIMIT_MS
  local request = { node = node, name = query, args = args, deadline = core.now() + timeout_ms }
  local result = M.at_once({ request }, run_query, timeout_ms)[1] or raise_timeout(node)
  if not result.ok then error(result.value, 0) end
  return result.value
end

local function call_or_kill(pid, request, timeout_ms)
  local ok, reply = pcall(process.call, pid, request, timeout_ms)
  if ok then return reply end
  process.kill(pid) -- the user's code may be in an endless loop
  error(reply, 0)
end

--- Starts a "@query" process for queries that run a user's code. `query` raises on failure, and after
--- a timeout the process is gone. A helper waits for the reply, so that a query which never ends is killed
--- even if the command has been interrupted.
---@param node string
---@return { query: (fun(query: string, args: any, timeout_ms: number): any), close: fun() }
function M.new_runner(node)
  local pid = start_runner(node, M.LIMIT_MS)

  local function query(name, args, timeout_ms)
    local function call(request) return call_or_kill(pid, request, timeout_ms) end
    local reply = M.run_all({ { query = name, args = args, again = true } }, call)[1]
    if reply.error then error(reply.error, 0) end
    return reply.value
  end

  return { query = query, close = function() close_runner(pid) end }
end

--- Runs a user's code on a dedicated worker of this node, so that an endless loop only causes a timeout.
function M.query_isolated(query, args)
  local runner = M.new_runner(core.node())
  local value = runner.query(query, args, M.LIMIT_MS)
  runner.close()
  return value
end

local IDLE_MS = 5000 -- a "@query" process exits after being idle for this long

--- The body of the process "@query". Any message other than a call ends it.
function M.run_queries()
  repeat
    local call = process.receive(IDLE_MS)
    if type(call) ~= "table" or not call.from then return end

    local request = call.message
    local ok, value = pcall(function() return ports.queries[request.query](request.args) end)
    process.reply(call.from, ok and { value = value } or { error = value })
  until not request.again
end

--- Concatenates the lists in the nodes' replies: each reply's value or, with `field`, that field of it.
---@param replies { value: table }[]
---@param field? string
function M.concat_replies(replies, field)
  local list = {}
  for _, reply in ipairs(replies) do
    util.append(list, field and reply.value[field] or reply.value)
  end
  return list
end

return M
