--- durable.lua - behaviours whose state survives: their callbacks with the saving around them.
--- Between its callbacks the core has such a process's record here as its state (see init), so nothing but
--- these callbacks knows of saving, and other behaviours pay nothing for it.

local core = require "dozor.core"
local log = require "dozor.log"
local records = require "dozor.store.client"

local M = {}

local pack, unpack_value, keep, let_go = core.pack, core.unpack, core.keep, core.let_go
local save = records.save
local select, type = select, type

local WARN_BYTES, MAX_BYTES = 64 * 1024, 1024 * 1024

-- ----------------------------------------------------------------------------------------------- identity --

local function invalid(field, text)
  error(
    core.make_error(
      "invalid_spec",
      text,
      { field = field, durable = true, declined = field == "store" or nil }
    ),
    0
  )
end

--- Tells the supervisor that no other node fits this child, so that `dozor drain` leaves it running.
local function pin(sup, id)
  core.request(sup, require("dozor.runtime.request").PIN_CHILD, id)
  core.result()
  return true
end

local STAYS = { local_first = true, ["local"] = true }

--- Does the child of this path always start on this node? Its selector says so, and those of the supervisors
--- above it.
local function stays_here(sup, path)
  local supervisor = require "dozor.supervisor"
  local id = require("dozor.store.kept").id_in(path)
  local child = supervisor.child(sup, id)
  local selector = child and child.spec.node_selector or supervisor.stats(sup).node_selector or "local_first"
  if type(selector) == "table" then return selector.node == core.node() and pin(sup, id) end
  if not STAYS[selector] or core.node_of(sup) ~= core.node() then return false end
  path = path:match "^(.*)/"
  local stays = not path:find "/" or stays_here(require("dozor.process").info(sup).supervisor, path)
  return stays and pin(sup, id)
end

local told = {}

--- A process without a supervisor is never started again: it runs, and nothing is saved.
local function tell_unsaved(name)
  if told[name] or core.simulated then return end
  told[name] = true
  log.warn("a process without a supervisor saves nothing", { behavior = name })
end

--- The key of the record of the process that starts. It is found again after a restart of the host, so its
--- path has to be the same. nil: it has none.
local function key_of(name)
  local path = core.start_path()
  local why = ("'%s' saves its state: "):format(name)
  if not path then return tell_unsaved(name) end
  if path:find "^sup_%d+@[^/]*#" then
    invalid("name", why .. "its supervisor, or the one above all others, needs a name")
  end
  if path:find "/child_%d+$" then
    invalid("id", why .. "it needs an id of its own (supervisor.ensure_child gives it one)")
  end
  if
    not records.shared()
    and not core.node():find "^local@"
    and not stays_here(core.own_info().supervisor, path)
  then
    invalid(
      "store",
      why
        .. (
          "on %s it could start where its record is not. Give all nodes one store (postgresql://...), or the child "
          .. 'and the supervisors above it node_selector = "local" or { node = ... }'
        ):format(core.node())
    )
  end
  return M.key(path, name)
end

--- Ids in a path are escaped, so "//" is in none.
---@param path string "meters/c-17"
---@param behavior string
function M.key(path, behavior) return "state/" .. path .. "//" .. behavior end

local function is_list_of_names(value)
  if type(value) ~= "table" or #value == 0 then return false end
  for key, name in pairs(value) do
    if type(key) ~= "number" or type(name) ~= "string" then return false end
  end
  return true
end

--- Checks the fields of a behaviour that concern its saved state; raises the first error.
---@param what string who it is, for the message
---@param behavior table
function M.check(what, behavior)
  local function wrong(field, expected)
    local got = type(behavior[field])
    error(
      core.make_error(
        "bad_argument",
        ("%s: %s must be %s, got a %s"):format(what, field, expected, got),
        { argument = field, expected = expected, got = got }
      ),
      0
    )
  end
  if behavior.durable ~= true and not is_list_of_names(behavior.durable) then
    wrong("durable", "true or a list of the state's fields")
  end
  for _, field in ipairs { "restored", "upgrade" } do
    if behavior[field] ~= nil and type(behavior[field]) ~= "function" then wrong(field, "a function") end
  end
end

-- --------------------------------------------------------------------------------------------- partitions --

-- Both sides of a partition may start a child, and the copy that outlives the heal need not be the one that
-- claimed the record last. After a heal each process compares its record before its next turn; several times,
-- because the other copy takes a moment to end.
local CHECK_PAUSES_MS = { 250, 750, 3000 }
local checks = 0 -- grows whenever the processes of this worker have to compare
local is_watching = false

local function watch_heals()
  local process, me = require "dozor.process", core.self()
  require("dozor.events").on_event(function(event)
    if event.reason == "healed" then process.send(me, true) end
  end, { types = { "node_up" } })
  local step = #CHECK_PAUSES_MS + 1
  while true do
    step = process.receive(CHECK_PAUSES_MS[step] or "infinity") and 1 or step + 1
    checks = checks + 1
  end
end

--- Ends the process if another copy has changed its record. The next process goes on from that.
local function check_record(self)
  local due = checks
  local value, trouble = records.try("get", self.key)
  if trouble then return end
  if value ~= self.stored then core.exit "superseded" end
  self.checked = due
end

--- False for a process on a node that cannot be asked.
local function has_ended(pid)
  if require("dozor.process").alive(pid) then return false end
  local node = require("dozor.cluster").node(core.node_of(pid))
  return node ~= nil and (node.status == "up" or node.status == "draining")
end

--- After a heal: claims the record again from a copy that has ended. True if that copy has not changed it.
local function take_back(self)
  if checks == 0 then return false end
  local owner = records.try("owner", self.key)
  if not owner or select(2, pcall(has_ended, owner)) ~= true then return false end
  return records.try("claim", self.key, self.owner) == self.stored
end

-- ------------------------------------------------------------------------------------------------- saving --

--- Makes the function that packs a state's durable fields into a record, which begins with `head`.
local function reader(fields, head)
  if fields == true then
    return function(state) return pack(state, "state", head) end
  end
  local picked = {}
  return function(state)
    if type(state) ~= "table" then
      error(
        ("a state with durable fields has to stay a table, and the callback returned a %s"):format(
          type(state)
        ),
        0
      )
    end
    for i = 1, #fields do
      picked[fields[i]] = state[fields[i]]
    end
    return pack(picked, "state", head)
  end
end

--- The saved field that takes the most bytes; nil for a state that is no table.
local function largest_field(fields, state)
  if type(state) ~= "table" then return end
  local largest, most = nil, 0
  local function weigh(field)
    local bytes = #pack(state[field])
    if bytes > most then
      largest, most = tostring(field), bytes
    end
  end
  if fields == true then
    for field in pairs(state) do
      weigh(field)
    end
  else
    for _, field in ipairs(fields) do
      weigh(field)
    end
  end
  return largest
end

local function check_size(self, bytes, state)
  if #bytes <= WARN_BYTES or self.warned and #bytes <= MAX_BYTES then return end
  local field = largest_field(self.fields, state)
  if #bytes > MAX_BYTES then
    error(
      core.make_error(
        "too_large",
        ("the saved state of %s has %d bytes, most of them in %s, and 1 MiB is the most"):format(
          self.key,
          #bytes,
          field or "one value"
        ),
        { bytes = #bytes, field = field }
      ),
      0
    )
  end
  self.warned = true
  log.warn(
    "a large state is written whole with each change",
    { record = self.key, bytes = #bytes, largest_field = field }
  )
end

--- After a callback: saves its changes, then sends the messages that were held back.
local function settle(self, state)
  if state == nil then state = self.state end
  local bytes = self.read(state)
  if bytes ~= self.saved then
    check_size(self, bytes, state)
    keep(false)
    local is_saved = save(self.changes, bytes) or take_back(self) and save(self.changes, bytes)
    if not is_saved then core.exit "superseded" end
    self.saved, self.stored = bytes, bytes
  end
  self.state = state
  repeat
  until let_go()
end

-- ---------------------------------------------------------------------------------------------- callbacks --

--- The table that init made stays the state: it may have a metatable, and callbacks may hold it.
local function lay_over_whole(state, fields, saved)
  if type(state) ~= "table" or type(saved) ~= "table" then return saved end
  if fields == true then
    for field in pairs(state) do
      state[field] = nil
    end
  else
    for _, field in ipairs(fields) do
      state[field] = nil
    end
  end
  for field, value in pairs(saved) do
    state[field] = value
  end
  return state
end

--- Decodes a record. One of an older version goes through `upgrade`.
local function open_record(behavior, value)
  local _, version, fields, saved = unpack(unpack_value(value), 1, 4)
  if version < (behavior.version or 1) and behavior.upgrade then
    local upgraded = behavior.upgrade(saved, version)
    if upgraded ~= nil then saved = upgraded end
  end
  return { value = value, version = version, fields = fields, saved = saved }
end

--- The error for a record that the behaviour must not get; else nil.
local function too_new(key, version, behavior)
  local mine = behavior.version or 1
  if version <= mine then return end
  return {
    code = "saved_by_newer",
    message = ("%s was saved by version %s, and this is version %s"):format(key, version, mine),
  }
end

--- Lays the saved fields over the state that init made, also those that were nil.
local function lay_over(self, behavior, record)
  local fields, saved = record.fields, record.saved
  local refusal = too_new(self.key, record.version, behavior)
  if refusal then
    core.pause_after_crash(true) -- the child is pending, and tried again from time to time
    error(refusal, 0)
  end
  if behavior.durable == true then
    self.state = lay_over_whole(self.state, fields, saved)
  else
    local known = {}
    for _, field in ipairs(fields == true and {} or fields) do
      known[field] = true
    end
    for _, field in ipairs(behavior.durable) do
      if known[field] or saved[field] ~= nil then self.state[field] = saved[field] end
    end
  end
  self.saved = self.read(self.state)
end

--- A starting process casts this to itself, and no receive takes it. The record is read then, so that many
--- processes that start in a row share one read.
local LOAD = "\0dozor.load"

local function load(self, behavior)
  if not is_watching and records.shared() then
    is_watching = true
    core.spawn_hidden(watch_heals)
    core.result()
  end
  self.checked = checks
  core.pause_after_crash(true) -- without a record there is no start: the child is pending
  local value = records.claim(self.key, self.owner)
  core.pause_after_crash(false)
  self.stored, self.changes = value, records.changes_of(self.key, self.owner)
  local peeked = self.peeked
  self.peeked = nil
  if not value then return end
  lay_over(self, behavior, peeked and peeked.value == value and peeked or open_record(behavior, value))
  if behavior.restored then behavior.restored(self.state) end
end

local function catch_up(self, behavior)
  if not self.changes then return load(self, behavior) end
  if self.key then check_record(self) end
end

--- The error saved_by_newer, if a process that has just started ends with it. The process has the last word,
--- for its node may have newer code. It is asked only when the record is too new for this node: its
--- `restored` may take long.
---@param pid dozor.Pid
---@param path string
---@param name string of its behaviour
---@return table?
function M.refusal_of(pid, path, name)
  local behavior, key = require("dozor.runtime.behaviors").get(name), M.key(path, name)
  if type(behavior) ~= "table" or not behavior.durable then return end
  local value = (records.shared() or core.node_of(pid) == core.node()) and records.peek(key)
  local refusal = value and too_new(key, unpack_value(value)[2], behavior)
  if not refusal then return end
  local ok, err = pcall(require("dozor.process").call, pid, LOAD)
  if not ok and (err.code == "noproc" or err.code == "call_failed") then return refusal end
end

local function nothing() end

local is_reader = setmetatable({ [nothing] = true }, { __mode = "k" }) -- tells our states from those of other behaviours

--- The state as the behaviour's callbacks see it, given the core's.
---@return boolean known false: its record has not been read yet
---@return any state
function M.unwrap(state)
  if type(state) ~= "table" or not is_reader[rawget(state, "read")] then return true, state end
  return state.changes ~= nil, state.state
end

local function init(name, behavior, read)
  is_reader[read] = true
  return function(...)
    local key, me = key_of(name), core.self()
    local state = behavior.init(...)
    if not key then return { state = state, read = nothing, changes = "" } end
    local value = behavior.upgrade and records.peek(key) -- now, so that an upgrade that raises fails the start
    local peeked = value and open_record(behavior, value)
    core.cast(me, LOAD)
    core.mark_durable()
    return {
      key = key,
      owner = me,
      state = state,
      fields = behavior.durable,
      read = read,
      peeked = peeked,
    }
  end
end

--- A handler that returned nothing at all did not take the question.
local function answer(self, ...)
  settle(self, (select(2, ...)))
  if select("#", ...) > 0 then return (...) end
end

--- The behaviour as the core is to run it.
---@param name string
---@param behavior table
---@return table
function M.wrap(name, behavior)
  local fields = behavior.durable
  local head = "\148" .. pack(name) .. pack(behavior.version or 1) .. pack(fields) -- a list of four, the last one follows
  local wrapped = { init = init(name, behavior, reader(fields, head)), jit = behavior.jit }
  local call, cast, info, terminate =
    behavior.handle_call, behavior.handle_cast, behavior.handle_info, behavior.terminate
  if call then
    function wrapped.handle_call(msg, self, from)
      if self.checked ~= checks then catch_up(self, behavior) end
      if msg == LOAD then return true end
      keep(true)
      return answer(self, call(msg, self.state, from))
    end
  end
  local warned = false
  function wrapped.handle_cast(msg, self)
    if self.checked ~= checks then catch_up(self, behavior) end
    if msg == LOAD then return end
    if not cast then
      if not warned then
        log.warn("a cast is dropped: the behaviour has no handle_cast", { behavior = name })
      end
      warned = true
      return
    end
    keep(true)
    settle(self, (cast(msg, self.state)))
  end
  if info then
    function wrapped.handle_info(msg, self)
      if self.checked ~= checks then catch_up(self, behavior) end
      keep(true)
      settle(self, (info(msg, self.state)))
    end
  end
  if terminate then
    function wrapped.terminate(reason, self) return terminate(reason, self.state) end
  end
  return wrapped
end

return M
