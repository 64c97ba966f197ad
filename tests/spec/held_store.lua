--- held_store.lua - a store in memory that a test controls. It takes the name of the host's store, and runs on the
--- script's worker, so that tests can inspect it. Needs `--store memory`.
---
--- `store.holds = "save"` delays every batch with that operation, and "all" every batch, until `store.release()`.

local dozor = require "dozor"
local connection = require "dozor.store.connection"
local saved_state = require "dozor.store.saved_state"
local frame = require "dozor.store.common.frame"

local store = { memory = require("dozor.store.sqlite.engine").open_in_memory "held", held = {}, saves = 0, look_ups = 0 }

--- Lists the names of the operations by key, once a test has set `store.log = {}`.
local function note(operation)
  local key = operation.key or operation[2] or ""
  store.log[key] = store.log[key] or {}
  table.insert(store.log[key], operation[1])
end

local pid = dozor.spawn({
  init = function() return {} end,
  handle_call = function(message, parts, from)
    if message == "?" then return store.holds == "all" and "the disk is full" end
    if message.part then return connection.add_part(parts, message) end
    local batch, is_held = frame.values(connection.bytes_of(parts, message)), store.holds == "all"
    if batch[#batch][1] == "find_request" then store.look_ups = store.look_ups + 1 end -- counts round trips
    for _, operation in ipairs(batch) do
      store.saves = store.saves + (operation[1] == "save" and 1 or 0)
      if store.log then note(operation) end
      is_held = is_held or operation[1] == store.holds
    end
    if store.holds == "all" and message[3] then return { cause = "the disk is full" } end
    if not is_held then return store.memory:commit(batch) end
    store.held[#store.held + 1] = { from, batch }
    return dozor.NOREPLY
  end,
  handle_cast = function()
    local held = store.held
    store.held, store.holds = {}, nil
    for _, one in ipairs(held) do dozor.reply(one[1], store.memory:commit(one[2])) end
  end,
}, nil, { name = "$store" })

function store.release() dozor.cast(pid, "release") end

--- Runs one operation at once.
function store.run(...) return store.memory:commit({ { ... } })[1] end

--- Returns the saved state of a record, or nil.
function store.saved(key)
  local record = store.run("read", key)
  return record and record.value and saved_state.decode(record.value) or nil
end

--- Writes a record as another node would have left it.
function store.put(key, saved)
  local token = store.run("claim", key, 1, store.run("look_up", key).token).token
  local value = type(saved) == "string" and saved or saved_state.encode(saved)
  local version = store.run("read", key).version + 1
  assert(store.memory:commit({ { "save", key = key, lease = 1, token = token, version = version, value = value } })[1])
end

return store
