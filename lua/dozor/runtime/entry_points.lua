--- entry_points.lua - the plain processes of our own: `main` runs the script.

local core = require "dozor.core"

local POLL_MS, WARN_MS = 20, 10000 -- of @boot

--- The script's process stays while luv has work for it, as uv.run() would: an active handle that is
--- referenced, or a request.
local function wait_for_handles()
  local module = package.loaded["dozor.runtime.handles"]
  if not module then return end
  local handles, uv = module.of_process()
  local me, token = core.self(), core.await_token()
  local function is_busy()
    if core.uv_requests() > 0 then return true end
    for handle in pairs(handles) do
      -- luv takes no handle that was closed and collected, but it is a key until the collector's next round.
      local is_valid, is_closing = pcall(uv.is_closing, handle)
      local is_open = is_valid and not is_closing
      if is_open and uv.is_active(handle) and uv.has_ref(handle) then return true end
    end
    return false
  end
  if not is_busy() then return end
  local function wake_if_idle()
    if is_busy() then
      module.watch(wake_if_idle)
    else
      core.await_wake(me, token)
    end
  end
  module.watch(wake_if_idle)
  core.await_park(token, "infinity")
  core.result()
end

--- A file's path, or a name and code.
local function load_script(script)
  if type(script) == "table" then return loadstring(script[2], "=" .. script[1]) end
  return loadfile(script)
end

--- Explains how to use a file that was run, but only describes something.
local function warn_if_only_a_definition(value)
  if type(value) ~= "table" then return end
  if type(value.nodes) == "table" then
    require("dozor.log").warn "the script returned a cluster config; run it with `dozor up`"
  elseif type(value.init) == "function" then
    require("dozor.log").warn "the script returned a behaviour; start it with dozor.spawn or a supervisor"
  end
end

--- A host without a store loads no code for one.
local function open_store()
  local directory = not core.store and io.open((core.script_dir or ".") .. "/dozor-state")
  if directory then directory:close() end
  if directory or core.store then require("dozor.store.client").open_for_host() end
end

--- Registers the checks of `dozor sim --upgrade`. They must share the script's Lua state, which may have
--- registered behaviours of its own.
local function check_upgrade()
  if core.sim_is_deploying() ~= nil then require("dozor.operate.upgrade_records").check() end
end

--- Ensures the supervisors that a cluster config lists for every node. A wrong spec ends the host.
---@return boolean ok
local function ensure_configured()
  for i, spec in ipairs(core.ensure and core.unpack(core.ensure) or {}) do
    local ok, err = pcall(require("dozor.supervisor").ensure, spec)
    if not ok then
      core.shutdown(1, ("ensure[%d] of the cluster config: %s"):format(i, tostring(err)))
      return false
    end
  end
  return true
end

---@param internals table<string, function> name -> what the process "@name" runs
return function(internals)
  function internals.main(script, ...)
    arg = { [0] = type(script) == "table" and script[1] or script, ... }
    require("dozor.runtime.settings").publish_script_settings()
    local chunk, err = load_script(script)
    if not chunk then error(err, 0) end
    open_store()
    check_upgrade()
    if not ensure_configured() then return end
    warn_if_only_a_definition(chunk(...))
    wait_for_handles()
  end

  --- Prepares a node that has no script.
  function internals.store()
    open_store()
    check_upgrade()
    ensure_configured()
  end

  --- Holds the node's lease and its records.
  function internals.coordinator() require("dozor.failover.coordinator_process").run() end

  --- Runs one of the coordinator's tasks.
  function internals.task() require("dozor.failover.tasks").run() end

  --- Routes a worker's messages to addresses.
  function internals.router() require("dozor.failover.router").run() end

  --- Breaks the deadlocks that these stalled processes have run into.
  function internals.deadlock(pids) require("dozor.runtime.deadlock").examine(pids) end

  --- Uses addresses and shared supervisors on behalf of C code.
  function internals.gateway() require("dozor.failover.gateway").run(require "dozor.supervisor") end

  --- Starts the supervisors of a cluster config once all of its nodes are up.
  function internals.boot(nodes, supervisors)
    local process = require "dozor.process"
    local began, warned = core.now(), false
    local function missing()
      local up = {}
      for _, node in ipairs(require("dozor.cluster").nodes()) do
        up[node.id] = node.status == "up"
      end
      for _, id in ipairs(nodes) do
        if not up[id] then return id end
      end
    end
    for id in missing do
      if not warned and core.now() - began >= WARN_MS then
        require("dozor.log").warn(
          "waiting for a node to come up before starting the supervisors",
          { node = id }
        )
        warned = true
      end
      process.sleep(POLL_MS)
    end
    for _, spec in ipairs(supervisors) do
      local ok, err = pcall(require("dozor.supervisor").start, spec)
      if not ok then return core.shutdown(1, "a supervisor failed to start: " .. tostring(err)) end
    end
  end

  --- Answers one question of the command line.
  function internals.control(fd) pcall(require("dozor.operate.serve").serve, fd) end

  --- Serves monitors and browsers.
  function internals.pages(metrics, dashboard, key)
    require("dozor.operate.dashboard.server").serve(metrics, dashboard, key)
  end

  --- Keeps the last day of mailboxes and workers for the dashboard.
  function internals.pulse(server) require("dozor.operate.pulse").run(server) end

  --- Evaluates the input of `dozor shell`.
  function internals.evaluate(front) require("dozor.operate.shell").evaluate(front) end

  --- Answers one call with the state of a process of the same worker, for `dozor state show`.
  function internals.inspect()
    local process = require "dozor.process"
    local call = process.receive(10000)
    if not call then return end
    local found, state = core.state_of(call.message.pid)
    if found then
      found, state = require("dozor.failover.owner").unwrap(state)
    end
    if state ~= nil then state = require("dozor.runtime.excerpt").of(state, "state", call.message.bytes) end
    process.reply(call.from, found and { state = state })
  end

  --- Answers the questions of commands that run on other nodes.
  function internals.query() require("dozor.operate.nodes").run_queries() end

  --- Applies the stubs of a test on this worker, or on all of this node.
  function internals.stubs(all) require("dozor.operate.stubs").refresh(all) end

  --- Ensures a supervisor that a test has ensured on its own node; answers false or the error.
  function internals.ensure_for_test()
    local process = require "dozor.process"
    local call = process.receive()
    local ok, err = pcall(require("dozor.supervisor").ensure, call.message.spec, call.message.args)
    process.reply(call.from, not ok and err)
  end

  --- Gives a process of this host a cluster-wide name, at another node's request; answers nil or the error.
  function internals.register_name()
    local process = require "dozor.process"
    local call = process.receive(10000)
    if not call then return end
    local ok, err = pcall(require("dozor.global").register, call.message.name, call.message.pid)
    process.reply(call.from, not ok and err or nil)
  end
end
