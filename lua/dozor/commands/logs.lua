--- logs.lua - `dozor logs` and `dozor events`: the recent log lines and events of all nodes.

local core = require "dozor.core"
local escape = require("dozor.runtime.path").escape
local find = require "dozor.inspect.find"
local nodes = require "dozor.control.nodes"
local process = require "dozor.process"
local core_request = require "dozor.runtime.request"
local since = require "dozor.control.since"
local text = require "dozor.control.text"
local timeline = require "dozor.control.timeline"
local util = require "dozor.runtime.util"

local M = {}

local FOLLOW_MS = 200
local DEFAULT_AGE_MS = 3600 * 1000 -- the default of `events --since`

-- --------------------------------------------------------------------------------------------------- logs --

--- Merges the log lines of several nodes by time, preserving the order of each node's own lines.
local function merge(replies, since_ms)
  local all = {}
  for _, reply in ipairs(replies) do
    for i, line in ipairs(reply.value.lines) do
      local at = reply.value.times[i]
      if at >= since_ms then all[#all + 1] = { at = at, node = reply.node, line = line } end
    end
  end
  return util.stable_sort(all, function(entry) return entry.at end)
end

local HEAD = { time = true, level = true, text = true }

local function field_text(value)
  if type(value) == "string" and value:find '^[^%c "=\\]+$' then return value end
  return core.json_encode_lossy(value)
end

--- Converts a line that a node has logged as JSON to the text format. Returns any other line as it is.
---@param line string
---@return string
function M.readable(line)
  local clock = line:match '^{"time":"[%d-]+T([%d:.]+)Z"'
  if not clock then return line end
  local ok, entry = pcall(core.json_decode, line)
  if not ok then return line end

  -- Decoding loses the order of the fields, so they are sorted by their positions in the line.
  local names, position = {}, {}
  for name in pairs(entry) do
    if not HEAD[name] then
      names[#names + 1] = name
      position[name] = line:find("," .. core.json_encode_lossy(name) .. ":", 1, true) or #line
    end
  end
  table.sort(names, function(a, b) return position[a] < position[b] end)

  local function one_line(words)
    return (words:gsub("%c", function(c) return field_text(c):sub(2, -2) end))
  end

  local parts = { ("%s %-5s %s"):format(clock, entry.level, one_line(entry.text)) }
  for i, name in ipairs(names) do
    parts[i + 1] = field_text(name) .. "=" .. field_text(entry[name])
  end
  return table.concat(parts, " ")
end

local function show_lines(client, entries, several)
  local lines = {}
  for i, entry in ipairs(entries) do
    if client.options.json then
      lines[i] = text.json { node = entry.node, line = entry.line }
    else
      lines[i] = (several and text.short(entry.node) .. " | " or "") .. M.readable(entry.line) .. "\n"
    end
  end
  if #lines > 0 then client.out(table.concat(lines)) end
end

--- Returns the strings to search for: the argument, its escaped form and, if it names a child, the path.
local function search_terms(given, node)
  if not given then return {} end
  local words = { given, escape(given) }
  local ok, target = pcall(find.maybe, given, node)
  if ok and target and target.child then words[#words + 1] = target.path end

  for i = 1, #words do -- the log escapes quotes, backslashes and unprintable bytes
    local logged = core.printable((words[i]:gsub('["\\]', "\\%0")))
    if logged ~= words[i] then words[#words + 1] = logged end
  end
  return words
end
M.words_for = search_terms

---@param client dozor.control.Client
function M.logs(client)
  local since_ms, words = since(client), search_terms(client.words[1], client.options.node)
  local replies, silent = nodes.query("log", { words = words }, client.options.node)
  local several, after = #replies + #silent > 1, {}
  nodes.print_silent(client.err, silent)

  local lines = merge(replies, since_ms)
  show_lines(client, lines, several)
  if #lines == 0 and not client.options.follow then
    client.err(
      client.words[1] and ("dozor: no log line contains '%s'\n"):format(client.words[1])
        or "dozor: no log lines\n"
    )
  end

  while client.options.follow do
    for _, reply in ipairs(replies) do
      after[reply.value.host] = reply.value.total
    end
    process.sleep(FOLLOW_MS)
    replies = nodes.query("log", { words = words, after = after }, client.options.node, true)
    show_lines(client, merge(replies, since_ms), several)
  end
  return 0
end

-- ------------------------------------------------------------------------------------------------- events --

--- Merges the events of all nodes into one list, sorted by timestamp.
function M.collect(replies)
  local events = {}
  for _, reply in ipairs(replies) do
    for _, event in ipairs(reply.value) do
      event.node = reply.node
      events[#events + 1] = event
    end
  end
  return util.stable_sort(events, function(event) return event.timestamp end)
end

local function show_events(client, events)
  if client.options.json then
    for _, event in ipairs(events) do
      client.json(event)
    end
  else
    local rows = {}
    for i, row in ipairs(timeline.rows(events)) do
      rows[i] = { text.clock(row.since), row.node, row.subject, row.text }
    end
    client.out(text.columns(rows))
  end
end

local function follow(client)
  local me = process.self()
  require("dozor.events").on_event(function(event) process.send(me, event) end, { cluster = true })
  while true do
    local event = process.receive "infinity"
    event.node = event.node or core.node()
    show_events(client, { event })
  end
end

--- Prints the new events of one node, until that node exits or becomes unreachable.
local function follow_one(client, node)
  local me, hub = process.self(), nodes.query_one("event_hub", nil, node)
  local watch = process.monitor(hub)
  core_request.call(hub, core_request.SUBSCRIBE, {})
  if node ~= core.node() then -- node_up and node_down are not forwarded between nodes
    require("dozor.events").on_event(
      function(event) process.send(me, event) end,
      { types = { "node_up", "node_down" } }
    )
  end

  while true do
    local event = process.receive "infinity"
    if event.ref == watch then break end
    event.node = node
    show_events(client, { event })
  end

  client.err("dozor: %s has exited or is unreachable\n", node)
  return 2
end

--- Prints the events since --since (default: one hour ago). With -f, continues with new events.
---@param client dozor.control.Client
function M.events(client)
  local replies, silent =
    nodes.query("history", { since = since(client, DEFAULT_AGE_MS) }, client.options.node)
  nodes.print_silent(client.err, silent)

  local events = M.collect(replies)
  show_events(client, events)

  if client.options.follow and client.options.node then
    return replies[1] and follow_one(client, replies[1].node) or 2
  end
  if client.options.follow then return follow(client) end

  if #events == 0 and not client.options.json then
    client.out("no events since %s\n", text.clock(since(client, DEFAULT_AGE_MS)))
  end
  return 0
end

return M
