--- client.lua - the host's records: see agent.lua for the operations, service.lua for the process that is
--- asked. Changes that the processes of a worker save at the same time go there in one message.

local core = require "dozor.core"
local buffer = require "string.buffer"

local M = {}

local HIDDEN, OWN_WORKER = 4, 16
local GONE = { noproc = true, call_failed = true } -- the process that is asked: the agent was killed
local PAUSE_MS = 20
local PATIENCE_MS = 500 -- a process that waits longer can be stopped meanwhile
local MOST_CARRIERS = 2 -- of changes: one is at the store while the other gives out answers
local MOST_BYTES = 16384 -- of the changes in one message, so that there is work for both

local encode, concat, remove = buffer.encode, table.concat, table.remove
local self, call, result = core.self, core.call, core.result
local await_token, await_park, await_wake = core.await_token, core.await_park, core.await_wake

-- --------------------------------------------------------------------------------------- the host's store --

local store -- the pid of the process that is asked: this worker's connection to the agent, or the host's process for the store

--- The directory of this node's own store.
---@return string
function M.directory() return core.store or (core.script_dir or ".") .. "/dozor-state" end

local function file_name()
  local node = core.node()
  if not node:find "^local@" then return node:match "^[^@]+" end
  return ((arg and arg[0] or "dozor"):match "[^/]*$":gsub("%.lua$", ""))
end

--- One file for each node; without a cluster it is named after the script. A script may join a cluster or
--- leave it, so the first named supervisor settles the name.
---@return string
function M.file_name() return require("dozor.runtime.settings").fixed("store_file", file_name) end

--- The message that asks "$store" why it does not work.
M.TROUBLE = "?"
--- The cause while "$store" waits for its agent's first answer. It answers nobody until then.
M.OPENING = "the agent has not opened the store yet"

local function ask(dest, message, timeout_ms)
  local answer, given = call(dest, message, timeout_ms)
  if given then return answer end
  return result()
end

--- Returns the process of this name, and starts it if need be.
local function the_one(behavior, name, flags)
  local ok, found = pcall(
    function() return core.spawn(behavior, nil, name, nil, flags, "infinity") or core.spawn_result(flags) end
  )
  if ok then return found end
  if found.code == "name_taken" then return found.owner end
  error(found.reason or found, 0)
end

--- Starts the store's processes, and returns the one that this worker asks. "$kept" marks a store that has
--- been open, so it starts only when "$store" has answered: somebody else may have started that, and it may
--- still be opening the file.
local function start()
  local has_agent = core.store ~= "memory" and not core.simulated
  local found = the_one("dozor.store.service", "$store", core.simulated and HIDDEN or HIDDEN + OWN_WORKER)
  if has_agent then ask(found, M.TROUBLE, "infinity") end
  the_one("dozor.store.kept", "$kept", HIDDEN)
  if not has_agent then return found end
  return the_one(require("dozor.store.connection").behavior, "$store/" .. core.own_info().worker, HIDDEN)
end

--- Opens the host's store, unless it is open; raises if it cannot. Tries again if the agent is killed
--- meanwhile.
function M.open()
  while not store do
    local ok, found = pcall(start)
    if ok then
      store = found
    elseif GONE[found.code] then
      core.sleep(PAUSE_MS)
      result()
    else
      error(found, 0)
    end
  end
end

--- Has this host opened its store? The process "$store" does not tell: it ends with each agent.
---@return boolean
function M.are_used() return store ~= nil or core.whereis_dest "$kept" ~= nil end

local function is_there(path)
  local file = io.open(path)
  if file then file:close() end
  return file ~= nil
end

--- May there be records: of this host, of an earlier one, or of another node?
---@return boolean
function M.may_exist()
  if M.are_used() then return true end
  if core.store == "memory" then return false end
  if core.simulated then return core.sim_read("store", 0) ~= "" end
  local shared = core.store and core.store:match "^shared:(.*)$"
  if shared then return is_there(shared .. ".db") end
  return core.store ~= nil or is_there(M.directory())
end

--- A named supervisor starts: it may have children to get back.
function M.open_for_supervisor()
  M.file_name()
  if not M.are_used() and M.may_exist() then M.open() end
end

--- The process that opens the store for supervisors that no script starts: another node has placed them here,
--- say.
local opener = {}

function opener.init()
  local me = self()
  local function started(path)
    if require("dozor.store.kept").is_named(path) then core.cast(me, "open") end
  end
  require("dozor.events").on_event(
    function(event) started(event.path) end,
    { types = { "supervisor_started" } }
  )
  local supervisor = require "dozor.supervisor"
  for _, sup in ipairs(supervisor.list()) do
    local ok, stats = pcall(supervisor.stats, sup)
    if ok then started(stats.path) end
  end
end

function opener.handle_cast()
  M.open_for_supervisor()
  if M.are_used() then core.exit "normal" end
end

--- Is there a directory to write in? It is made if need be.
local function is_usable(directory)
  local uv = require "dozor.uv"
  uv.fs_mkdir(directory, 448) -- rwx for the owner
  return uv.fs_access(directory .. "/", "W")
end

--- Opens the store at the host's start, so that a failure is reported at once; but later if the name of its
--- file is not settled or another node has yet to make it.
function M.open_for_host()
  local exists, is_settled = M.may_exist(), M.shared() or not core.node():find "^local@"
  if exists and (is_settled or core.store and not is_usable(core.store)) then return M.open() end
  if exists or M.shared() then the_one(opener, "$opener", HIDDEN) end
end

local function ask_store(message, timeout_ms)
  store = store or start()
  return ask(store, message, timeout_ms)
end

--- Why the store does not work; nil: it does, or there is none.
---@return string?
function M.trouble()
  if not core.whereis_dest "$store" then return end
  local ok, answer = pcall(ask, "$store", M.TROUBLE, 500)
  if not ok then return M.OPENING end
  return answer or nil
end

--- Do all nodes have the same records?
---@return boolean
function M.shared()
  return core.store ~= nil and (core.store:find "^postgresql://" or core.store:find "^shared:") ~= nil
end

--- Asks until there is an answer: each operation may be done twice, so it is asked again when the agent was
--- killed. A process that waits long can be stopped meanwhile.
---@param operations string
---@param count integer how many there are
---@param on_late? fun() called when it takes long
---@param gives_up? boolean while the store does not work the answer is { cause = }
---@return any[] results
local function insist(operations, count, on_late, gives_up)
  local message, timeout_ms = { operations, count, gives_up }, PATIENCE_MS
  while true do
    local ok, answer = pcall(ask_store, message, timeout_ms)
    if ok then
      if timeout_ms ~= PATIENCE_MS then core.give_way(false) end
      return answer
    end
    if answer.code ~= "timeout" and not GONE[answer.code] then error(answer, 0) end
    core.give_way(true)
    if on_late then on_late() end
    timeout_ms = "infinity"
    if GONE[answer.code] then
      core.sleep(PAUSE_MS)
      result()
      store = nil
    end
  end
end

--- An operation without its value.
local function begin(name, key, owner) return encode(name) .. encode(key) .. encode(owner or false) end

--- Does one operation of agent.lua. Returns when that is safe, however long it takes.
---@param name string
---@param key string
---@param owner? string
---@param value? string
---@return any
function M.ask(name, key, owner, value) return insist(begin(name, key, owner) .. encode(value or false), 1)[1] end

--- The same, but while the store does not work it gives nil and the error store_unavailable. The operation
--- may still be done later.
---@return any
---@return { code: string, message: string }?
function M.try(name, key, owner, value)
  local answer = insist(begin(name, key, owner) .. encode(value or false), 1, nil, true)
  if answer.cause then return nil, { code = "store_unavailable", message = answer.cause } end
  return answer[1]
end

local is_prompt = true -- false from a peek that took too long until the next claim is answered

--- The record, without claiming it; nil when there is none, or the store does not give it soon.
---@param key string
---@return string?
function M.peek(key)
  if not is_prompt then return nil end
  local ok, answer = pcall(ask_store, { begin("get", key) .. encode(false), 1, true }, PATIENCE_MS)
  is_prompt = ok
  return ok and answer[1] or nil
end

--- Makes the process the record's owner, and returns the saved value, or false. Raises store_unavailable
--- while the store does not work.
---@param key string
---@param owner dozor.Pid
---@return string|false
function M.claim(key, owner)
  local value, trouble = M.try("claim", key, owner)
  if trouble then error(trouble, 0) end
  is_prompt = true
  return value
end

-- ------------------------------------------------------------------------------------------------ changes --

--- The queue of changes, each { begun =, pid =, value =, token =, saved =, err = }. A saving process adds its
--- change and waits, so it can be stopped or killed at any moment. Carriers are processes that send the
--- queued changes to the store in batches.
local changes, first, last = {}, 1, 0
local carriers = 0
local idle = {} -- carriers that wait, each with the token that wakes it
local is_late = false -- has the store not answered for long?
local out = buffer.new()

--- Puts changes into `taken`, and gives their operations.
local function take_along(taken)
  local count = 0
  while first <= last and #out < MOST_BYTES do
    local change = changes[first]
    count = count + 1
    taken[count] = change
    changes[first], first = nil, first + 1
    out:put(change.begun):encode(change.value)
  end
  return out:get()
end

local function wake(list, from, to)
  for i = from, to do
    await_wake(list[i].pid, list[i].token)
  end
end

local function carry(taken)
  local results = insist(take_along(taken), #taken, function()
    is_late = true
    wake(taken, 1, #taken)
    wake(changes, first, last)
  end)
  is_late = false
  for i = 1, #taken do
    taken[i].saved = results[i]
  end
  wake(taken, 1, #taken)
end

--- An error on the way is passed to the processes whose changes were being sent.
local function carry_all()
  if carriers == MOST_CARRIERS then return end
  carriers = carriers + 1
  while true do
    while first <= last do
      local taken = {}
      local ok, err = pcall(carry, taken)
      if not ok then
        out:reset()
        for i = 1, #taken do
          taken[i].err = err
        end
        wake(taken, 1, #taken)
      end
    end
    local token = await_token()
    idle[#idle + 1] = { pid = self(), token = token }
    await_park(token, "infinity")
    result()
  end
end

--- Makes the means by which a process saves its record.
---@param key string
---@param owner dozor.Pid the process
---@return table
function M.changes_of(key, owner)
  while carriers < MOST_CARRIERS do
    core.spawn_hidden(carry_all)
    result()
  end
  return {
    begun = begin("save", key, owner),
    pid = owner,
    value = false,
    token = 0,
    saved = false,
    err = false,
  }
end

--- Saves a change; returns when it is safe. Those of many processes of a worker go to the store in one
--- message.
---@param change table what changes_of() gave
---@param value string
---@return boolean saved false: another owner has claimed the record
function M.save(change, value)
  change.value, change.token, change.saved, change.err = value, await_token(), nil, false
  changes[last + 1] = change
  last = last + 1
  local carrier = remove(idle)
  if carrier then await_wake(carrier.pid, carrier.token) end
  while change.saved == nil and not change.err do
    if is_late then core.give_way(true) end -- a stop of this process need not wait for the store
    await_park(change.token, "infinity")
    result()
  end
  core.give_way(false)
  if change.err then error(change.err, 0) end
  return change.saved
end

return M
