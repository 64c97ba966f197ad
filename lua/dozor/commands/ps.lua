--- ps.lua - `dozor ps` and `dozor top`: processes ranked by mailbox, CPU, memory or restarts.

local core = require "dozor.core"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local serve = require "dozor.control.serve"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

--- The keys to rank by, with the titles of their columns.
local KEYS =
  { mailbox = "waiting", memory = "memory", handled = "handled/s", cpu = "cpu %", restarts = "restarts" }
local UPDATE_MS, ROWS = 1000, 24

local function options_of(client, count)
  local by = client.options.by or "mailbox"
  if not KEYS[by] then
    serve.refuse("--by: expected mailbox, cpu, handled, memory or restarts, got '%s'", by)
  end

  local limit = tonumber(count or 20)
  if not util.is_integer(limit, 1, 1000) then
    serve.refuse("COUNT: expected an integer from 1 to 1000, got '%s'", count)
  end
  return { by = by, limit = limit }
end

--- Merges the nodes' rankings, and keeps the first `options.limit` entries.
local function collect(options, only)
  local found = { list = {}, modules = {}, count = 0, busy = 0 }
  local replies, silent = nodes.query(options.by == "restarts" and "restarts" or "processes", options, only)
  for _, reply in ipairs(replies) do
    found.count = found.count + reply.value.count
    found.busy = found.busy + reply.value.silent
    for _, info in ipairs(reply.value.list) do
      info.node_id = reply.node
      found.list[#found.list + 1] = info
    end
    for title, bytes in pairs(reply.value.modules or {}) do
      table.insert(found.modules, { score = bytes, node_id = reply.node, name = title, pid = "" })
    end
  end

  found.list = util.top(found.list, "score", options.limit)
  found.nodes = #replies
  found.silent = silent
  return found
end

local function score_text(by, score) return by == "memory" and text.bytes(score) or text.number(score) end

--- Builds the table that `dozor ps` prints. The table also lists the modules that keep a lot of memory
--- alive. The JSON output omits those modules, because they are not processes.
local function table_of(options, found)
  local by, list = options.by, found.list
  if found.modules[1] then list = util.top(util.append(found.modules, list), "score", options.limit) end

  if by == "restarts" then
    local rows = { { KEYS[by], "child", "last reason" } }
    for _, child in ipairs(list) do
      rows[#rows + 1] = { text.number(child.score), child.path, text.line(child.reason, 100) }
    end
    return text.columns(rows, { true })
  end

  local rows = { { KEYS[by], "status", "node", "behavior", "child or name", "process" } }
  for _, p in ipairs(list) do
    rows[#rows + 1] = {
      score_text(by, p.score),
      p.status or "",
      text.short(p.node_id),
      p.behavior or "",
      p.child or p.name or "",
      p.pid,
    }
  end
  return text.columns(rows, { true })
end

local function print_missing(write, found)
  nodes.print_silent(write, found.silent)
  if found.busy > 0 then
    local form = "dozor: some processes are not listed because a long-running callback is blocking %s; "
    write(form .. "see dozor dump\n", text.plural(found.busy, "worker"))
  end
end

---@param client dozor.control.Client
function M.ps(client)
  local options = options_of(client, client.words[1])
  local found = collect(options, client.options.node)

  if client.options.json then
    client.json(require("dozor.json").list(found.list))
  else
    client.out(table_of(options, found))
    if found.count > #found.list and options.by ~= "restarts" then
      client.out(text.plural(found.count, "process", "processes") .. " in total\n")
    end
  end
  print_missing(client.err, found)
  return 0
end

--- Like `ps`, but refreshes every second. By default it lists as many processes as fit in the terminal.
---@param client dozor.control.Client
function M.top(client)
  local columns, lines = tostring(client.options.terminal or ""):match "^(%d+)x(%d+)$"
  local options = options_of(client, client.words[1] or math.max(1, tonumber(lines or ROWS) - 4))

  while true do
    local began = core.now()
    local found = collect(options, client.options.node)

    local totals = text.plural(found.count, "process", "processes")
      .. " on "
      .. text.plural(found.nodes, "node")
    local page = { ("%s  %s\n"):format(text.clock(core.wall_ms()), totals), table_of(options, found) }
    print_missing(function(...) page[#page + 1] = text.format(...) end, found)

    local screen = table.concat(page)
    if client.options.json then
      client.json(require("dozor.json").list(found.list))
    elseif columns then
      client.screen((screen:gsub("[^\n]+", function(line) return text.cut(line, tonumber(columns, 10)) end)))
    else
      client.out(screen)
    end

    process.sleep(math.max(1, UPDATE_MS - (core.now() - began)))
  end
end

return M
