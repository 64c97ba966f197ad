--- queue.lua - `dozor queue ls | show | retry | discard`. Messages are read through the node that runs the
--- command, and are changed by the node that holds the receiver's claim (coordinator/delivery.lua).

local core = require "dozor.core"
local coordinator = require "dozor.routing.coordinator"
local find = require "dozor.inspect.find"
local json = require "dozor.json"
local message_body = require "dozor.store.common.message_body"
local messages = require "dozor.inspect.messages"
local records = require "dozor.inspect.records"
local serve = require "dozor.control.serve"
local show = require("dozor.runtime.printer").show
local text = require "dozor.control.text"

local M = {}

local CAUSE_BYTES = 100

local actions = {}

-- ------------------------------------------------------------------------------------------------ reading --

local function retry_text(message)
  if not message.retry_at then return "-" end
  local delay_ms = message.retry_at - core.wall_ms()
  return delay_ms > 0 and "in " .. text.duration(delay_ms) or "now"
end

--- Describes a path. Unlike in other commands, a path without a slash always names a supervisor.
local function subject_of(path) return path:find "/" and path or "the supervisor " .. path end

function actions.ls(client, path)
  local backlog = messages.backlog(path)
  if client.options.json then return client.json(backlog) end
  if backlog.count == 0 then
    local subject = path and " for " .. subject_of(path) .. find.hint(path) or ""
    return client.out("no messages are waiting%s\n", subject)
  end

  local rows = { { "receiver", "id", "status", "age", "attempts", "retry", "error" } }
  for _, message in ipairs(backlog.messages) do
    rows[#rows + 1] = {
      message.receiver,
      message.id,
      message.status,
      text.duration(message.age_ms),
      message.attempts,
      retry_text(message),
      message.cause and text.line(message.cause, CAUSE_BYTES) or "-",
    }
  end
  client.out(text.columns(rows))

  if backlog.count == #backlog.messages then return end
  local waiting = messages.waiting_text(backlog.count, backlog.is_partial)
  client.out("%s; only the first %d are listed\n", waiting, #backlog.messages)
end

--- Returns a child's message with its `body`. Without an id, returns the first one that `ls` would list.
local function read(path, id)
  if not path:find "/" then serve.refuse("%s is not the path of a child, such as accounts/ann", path) end

  local message
  if id then
    message = messages.find(path, id)
  else
    message = messages.backlog(path).messages[1]
  end

  local bytes, is_json
  if message then
    bytes, is_json = messages.body(message)
  end
  if not message or not bytes then
    local what = id and "message " .. id or "messages"
    return serve.refuse("%s has no %s; see dozor queue ls%s", path, what, find.hint(path))
  end

  local is_valid, body = pcall(message_body.decode, bytes, is_json)
  if is_valid then
    message.body = body
  else
    message.body = bytes
    message.is_damaged = true
  end
  return message
end

local function print_message(client, message)
  if client.options.json then return client.json(message) end

  local sender = message.sender and " from " .. text.name(message.sender) or ""
  local age = text.duration(message.age_ms)
  client.out("message %s%s to %s, enqueued %s ago\n", message.id, sender, text.name(message.receiver), age)
  if message.status == "failing" then client.out("  %s\n", messages.failure_text(message)) end
  if message.status == "blocked" then client.out "  is behind an earlier message of the same sender\n" end

  local label = message.is_damaged and "body (cannot be decoded)" or "body"
  client.out("  %s: %s\n", label, text.lines(show(message.body, "  ")))
end

function actions.show(client, path, id) print_message(client, read(path, id)) end

-- ----------------------------------------------------------------------------------------------- changing --

local function edit(path, change) return coordinator.call("edit_messages", { key = path, edit = change }) end

--- Makes the failed messages of a child, or of all children of a supervisor, due at once.
function actions.retry(client, path)
  local retried, errors = 0, json.list {}
  for receiver in messages.parked_receivers(path) do
    if retried + #errors == 0 then client.audit("queue retry", path) end
    local ok, err = pcall(edit, receiver, { action = "retry" })
    if ok then
      retried = retried + 1
    else
      errors[#errors + 1] = text.line(text.reason(err))
      client.err("dozor: %s\n", errors[#errors])
    end
  end

  if client.options.json then
    client.json { receivers = retried, errors = errors }
  elseif retried > 0 then
    client.out("retrying the failed messages of %s\n", text.plural(retried, "child", "children"))
  elseif #errors == 0 then
    client.out("%s has no failed messages%s\n", subject_of(path), find.hint(path))
  end
  return #errors > 0 and 1 or 0
end

function actions.discard(client, path, id)
  local message = read(path, id)
  client.audit("queue discard", path .. " " .. id)
  if not edit(path, { action = "discard", seq = message.seq, id = message.id }) then
    error(("message %s was handled or discarded meanwhile"):format(id), 0)
  end

  if not client.options.json then client.out "discarded " end
  print_message(client, message)
end

local SYNTAX = {
  ls = { usage = "[PATH]", least = 0, most = 1 },
  show = { usage = "CHILD [ID]", least = 1, most = 2 },
  retry = { usage = "PATH", least = 1, most = 1 },
  discard = { usage = "CHILD ID", least = 2, most = 2 },
}

---@param client dozor.control.Client
function M.queue(client)
  local name, path, id = unpack(client.words)
  local syntax = SYNTAX[name]
  if not syntax then serve.refuse "unknown subcommand; usage: dozor queue ls | show | retry | discard" end

  local count = #client.words - 1
  if count < syntax.least or count > syntax.most then
    local problem = count < syntax.least and "missing argument" or "too many arguments"
    serve.refuse("%s; usage: dozor queue %s %s", problem, name, syntax.usage)
  end

  records.must_be_available()
  return actions[name](client, path and path:gsub("%f[/]/+$", ""), id)
end

return M
