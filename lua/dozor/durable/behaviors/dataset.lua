--- dataset.lua - one saved value that many processes read and an operator seldom replaces, such as a price
--- list or feature flags. Each worker that reads the value keeps a copy, so a read sends no message.
---
--- Experimental: a minor release may change or remove this behaviour.
---
--- Args: none. Run the dataset as a child of a shared supervisor, and refer to it by its address.
---
---     call { op = "put", value = v }     -> true, once the value is saved
---     call { op = "get" }                -> the value, or nil
---
--- Lua code uses these functions, where `dataset` is dozor.behaviors.get "dataset":
---
---     dataset.put(address, value)  dataset.get(address)
---
--- The value is plain data of at most 1 MiB. Shortly after a `put` is committed, each worker's copy is
--- replaced as a whole. While the dataset's process cannot be reached, the workers keep their current copies.
--- A `put` of more than 1 MiB raises `too_large`, and any other invalid call raises `bad_argument`. A call
--- that raises one of these errors changes nothing.

local core = require "dozor.core"
local check = require "dozor.check"
local dozor = require "dozor"
local runtime_settings = require "dozor.runtime.settings"
local saved_state = require "dozor.store.saved_state"
local spawn = require "dozor.runtime.spawn"

local M = { version = 1, durable = { "value" } }

-- Each worker keeps its copy current with a *poll*, a call that the dataset's process (the *child*) answers
-- when the value has changed, or within POLL_MS.
local POLL_MS = 5000
local CALL_MS, RETRY_MS = 2 * POLL_MS, 500
local IDLE_MS = 60000 -- a copy is dropped after a whole period of this length without a read
-- The child sends this message to itself when it is time to answer the waiting polls. Clients cannot forge
-- the message, because its key is a boolean, which JSON cannot express.
local ANSWER = { [true] = "answer" }

-- ---------------------------------------------------------------------------------------------- the child --

-- Each version of the dataset's value has a unique tag, by which the child recognises an outdated copy. A
-- counter would not work, because its numbers would repeat after the state has been restored or forgotten.
-- The tag is not saved with the value. Each start creates a new tag, because the saved value may have been
-- changed while the child was stopped.
function M.init() return { tag = dozor.unique_id(), polls = {} } end

--- Replies to all waiting polls. The processes that keep the workers' copies current (see `follow`) then poll
--- again at once, and so fetch any new value.
local function answer_polls(state)
  for _, from in ipairs(state.polls) do
    dozor.reply(from, false)
  end
  state.polls = {}
end

--- Raises unless the message is a `put` whose value can be saved. Without this check, an unsavable value
--- would crash the child.
local function check_put(msg)
  if type(msg) ~= "table" or msg.op ~= "put" then
    check.fail("msg", 'a table whose op is "put" or "get"', msg)
  end
  check.options("msg", msg, { "op", "value" }) -- a misspelt field must not erase the value

  local layout = saved_state.layout("dataset", M)
  local encoded = saved_state.value(layout, msg)
  saved_state.check_size(core.own_path() or "a dataset", layout, msg, encoded, nil, true)
end

function M.handle_call(msg, state, from)
  local op = type(msg) == "table" and msg.op
  if op == "get" then return state.value end

  if op == "poll" then
    if msg.tag ~= state.tag then return { tag = state.tag, value = state.value } end
    if not state.polls[1] then dozor.send_after(POLL_MS, dozor.self(), ANSWER) end
    table.insert(state.polls, from)
    return dozor.NOREPLY
  end

  local is_valid, err = pcall(check_put, msg)
  if not is_valid then return dozor.reject(err) end

  state.tag, state.value = dozor.unique_id(), msg.value
  answer_polls(state)
  return true
end

function M.handle_info(msg, state)
  if type(msg) == "table" and msg[true] == "answer" then answer_polls(state) end
end

-- Answer the waiting polls before the child moves to another node. Otherwise the move would be delayed until
-- the polls were answered.
M.before_move = answer_polls

-- -------------------------------------------------------------------------------------------- the workers --

---@class dozor.dataset.Copy
---@field keeper dozor.Pid at first the process that fetches the value; later the copy's follower
---@field tag? string nil until the value has been fetched
---@field value any
---@field error? any why the value could not be fetched
---@field was_read? boolean in the current period of IDLE_MS

local copies = {} ---@type table<dozor.Address, dozor.dataset.Copy>

--- Waits until the value changes, or until the child replies that it has not changed. Stores any new value in
--- `copy`. Broadcasting each new value would be simpler than polling, but a network partition could lose a
--- broadcast.
local function poll(address, copy)
  local reply = dozor.call(address, { op = "poll", tag = copy.tag }, CALL_MS)
  if reply then
    copy.tag, copy.value = reply.tag, reply.value
  end
end

--- The body of a follower, the process that keeps a worker's copy current. A follower is a plain process
--- rather than a behaviour, because a stopping node would wait for a handler that is polling. A follower is
--- also a hidden process, so it neither keeps the host running nor counts as work of the process that first
--- read the dataset.
local function follow(address, copy)
  -- In a test run, this copy must not survive into the next test. However, the test runner kills only the
  -- processes that are not hidden. The follower therefore spawns a visible process and links to it, so that
  -- the follower exits when the runner kills that process.
  if runtime_settings.get "is_testing" then dozor.spawn(dozor.sleep, { "infinity" }, { link = true }) end

  repeat
    local period_end = dozor.now() + IDLE_MS
    copy.was_read = false
    while dozor.now() < period_end do
      if not pcall(poll, address, copy) then dozor.sleep(RETRY_MS) end
    end
  until not copy.was_read
  copies[address] = nil
end

local function fetch(address, copy)
  local ok, err = pcall(poll, address, copy)
  if ok then
    copy.keeper = spawn.hidden(function() follow(address, copy) end)
  else
    copy.error, copies[address] = err, nil
  end
end

local function is_kept(copy) return copy and dozor.alive(copy.keeper) end

--- Returns this worker's copy, after its `keeper` process has begun to fetch the value. `spawn.hidden`
--- suspends its caller, so several readers may be in this function at once. They all receive the copy that
--- the first reader has created, so the worker fetches the value only once.
local function begin_copy(address)
  local copy
  check.text("address", address)
  spawn.hidden(function()
    copy = copies[address]
    if is_kept(copy) then return end

    copy = { keeper = dozor.self() }
    copies[address] = copy
    fetch(address, copy)
  end)
  return copy
end

--- Returns this worker's copy of the value, or nil if no value has been put. The caller must not change the
--- copy. If the worker has no copy, this function waits for the value, and may raise the errors of
--- `dozor.call`. The worker lacks a copy only at the first read, and after a minute or two without any read.
---@param address dozor.Address
---@return any
function M.get(address)
  local copy = copies[address]
  if not is_kept(copy) then copy = begin_copy(address) end

  if copy.tag == nil then
    local down = dozor.receive("infinity", { ref = dozor.monitor(copy.keeper) })
    if copy.tag == nil then error(copy.error or down.reason, 0) end
  end

  copy.was_read = true
  return copy.value
end

--- Replaces the value. Waits until the value is saved, and may raise the errors of `dozor.call`. The workers'
--- copies are updated shortly afterwards, so an immediate `get` may still return the old value.
---@param address dozor.Address
---@param value any
function M.put(address, value) dozor.call(address, { op = "put", value = value }) end

return M
