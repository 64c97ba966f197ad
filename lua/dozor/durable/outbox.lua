--- outbox.lua - `dozor.enqueue`: checks and encodes a durable message. A durable handler's messages are
--- saved with its turn (commit.lua). Any other process saves each message on its own.

local core = require "dozor.core"
local check = require "dozor.check"
local store = require "dozor.store.client"
local coordinator = require "dozor.routing.coordinator"
local shared_specs = require "dozor.routing.shared_specs"
local errors = require "dozor.runtime.errors"
local message_body = require "dozor.store.common.message_body"
local store_operations = require "dozor.store.common.operations"
local old_digests = require "dozor.store.old_digests"
local paths = require "dozor.runtime.path"
local process = require "dozor.process"
local router = require "dozor.routing.router"
local turns = require "dozor.durable.turn"

local table_new = require "table.new"

local M = {}

local MAX_BYTES, MAX_TURN_BYTES = 1024 * 1024, 16 * 1024 * 1024
local OVERHEAD_BYTES = 64 -- a message's id and its row count towards the limit of a turn
local TIMEOUT_MS = 15000
local OPTIONS = { "id", "timeout_ms" }
local EXPECT_EVERY_MS = 1000

M.UNFIT = "only an entity, or another durable shared child, can receive durable messages"

--- Whether this node knows that the child cannot receive durable messages. Another node may have a supervisor
--- or a child that this node does not know of.
local function cannot_receive(name, id)
  local known = shared_specs.get(name)
  if not known then return core.whereis_dest(name) ~= nil end
  if known.kind ~= "units" then return true end
  local child = known.children[id] or known.template
  return child ~= nil and child.is_durable == false
end

--- Returns the receiver's key and the message's body. Raises `bad_argument`, `bad_message` and `too_large`.
local function encode(address, message)
  local name, id = paths.parse_address(address)
  if not name then check.fail("address", paths.expected_address(address), address) end
  local key = paths.of_address(address)
  if cannot_receive(name, id) then
    errors.raise(
      "bad_argument",
      ("address: cannot enqueue for %s; %s"):format(key, M.UNFIT),
      { argument = "address" }
    )
  end

  local body = core.pack(message, "message")
  if #body > MAX_BYTES then
    local text = ("the message for %s is %d bytes; the limit is 1 MiB"):format(key, #body)
    errors.raise("too_large", text, { bytes = #body, field = "message" })
  end
  return key, message_body.encode(body)
end
M.encode = encode

local function check_store()
  if store.shared() or not core.is_clustered() then return end
  local text =
    "in a cluster, dozor.enqueue requires a store that all nodes share, as supervisor.start_shared does"
  errors.raise("bad_argument", text, { call = "enqueue" })
end

--- Adds a message to those that the running turn of a durable activation will save.
---@param activation dozor.durable.Activation
function M.add(activation, address, message, options)
  if options ~= nil then
    check.fail("options", "absent in a durable handler, whose commit saves the message exactly once", options)
  end
  if not activation.is_unit then check_store() end

  local key, body = encode(address, message)
  local running = turns.of(activation)
  local sent = running.sent or table_new(3, 1)
  local bytes = (sent.bytes or 0) + #key + #body + OVERHEAD_BYTES
  if bytes > MAX_TURN_BYTES then
    local text = ("the %d messages of this turn are more than 16 MiB together"):format(#sent / 3 + 1)
    errors.raise("too_large", text, { bytes = bytes })
  end

  sent.bytes = bytes
  sent[#sent + 1] = key
  sent[#sent + 1] = process.unique_id()
  sent[#sent + 1] = body
  running.sent = sent
end

local EXPECT_MESSAGES = core.pack { "expect_messages" }
local expected_at = -math.huge

--- Tells the coordinator to expect durable messages. Call it before messages are saved. The notice is needed
--- on a host that is the store's only user, because such a host does not scan the store while nothing is due.
--- If a message's wakeup is lost, only the scan finds the message. This function never waits, and its notice
--- is not held back with the turn's output.
function M.before_save()
  if core.now() - expected_at < EXPECT_EVERY_MS or not store.is_exclusive() then return end
  local pid = core.whereis_dest(coordinator.NAME)
  if not pid then return end

  expected_at = core.now()
  core.post(pid, true, EXPECT_MESSAGES)
end

--- Notifies the receivers of messages that have been committed. Never waits.
---@param sent string[] see dozor.store.Save
function M.after_save(sent)
  if #sent == 3 then return router.wake { "<@" .. sent[1] .. ">" } end

  local addresses, is_listed = {}, {}
  for i = 1, #sent, 3 do
    if not is_listed[sent[i]] then addresses[#addresses + 1] = "<@" .. sent[i] .. ">" end
    is_listed[sent[i]] = true
  end
  router.wake(addresses)
end

--- Called when the store reports that a request id was used for a different message. The two messages may in
--- fact be equal, because an earlier version of dozor may have saved a different digest for the same message.
--- This function compares `message` with the saved digest in the old way (`old_digests`), and returns the
--- same results as `store.enqueue`.
local function compare_with_old_digest(key, request_id, message, deadline)
  local receipt = store.run_until({ "find_request", store_operations.enqueue_key(key), request_id }, deadline)
  if receipt == nil or receipt == store_operations.LOCKED then return nil end

  local digest = receipt and store_operations.digest_of_enqueue(receipt) or nil
  return old_digests.matches(digest, message) or store_operations.ID_CONFLICT
end

--- Saves a message on its own, and waits until it is committed.
function M.send(address, message, options)
  options = check.options("options", options, OPTIONS)
  local request_id, timeout_ms = options.id, options.timeout_ms or TIMEOUT_MS
  check.time("options.timeout_ms", timeout_ms)
  if request_id ~= nil and (type(request_id) ~= "string" or #request_id < 1 or #request_id > 255) then
    check.fail("options.id", "a string of 1 to 255 bytes", request_id)
  end

  check_store()
  local key, body = encode(address, message)
  local id = process.unique_id()

  M.before_save()
  local digest = request_id and core.digest(message) or false
  local operation = { "enqueue", key, id, body, request_id or id, core.wall_ms(), digest }
  local limit_ms = timeout_ms == "infinity" and math.huge or timeout_ms
  local deadline = core.now() + limit_ms

  local result = store.enqueue(operation, limit_ms)
  if result == store_operations.ID_CONFLICT and old_digests.may_differ(message) then
    result = compare_with_old_digest(key, request_id, message, deadline)
  end
  if result == true then return router.wake { address } end

  if result == store_operations.ID_CONFLICT then
    local text = ("the request id %q was already used for a different message to %s"):format(request_id, key)
    errors.raise("id_conflict", text, { id = request_id })
  end
  if result == false then
    errors.raise(
      "store_unavailable",
      "the database has rejected the message; see the log",
      { dest = address }
    )
  end
  local text = ("the message was not committed within %s ms, but may still be delivered"):format(timeout_ms)
  errors.raise("timeout", text, { dest = address, timeout_ms = timeout_ms })
end

return M
