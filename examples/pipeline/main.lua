--- main.lua - crashes a stage of the pipeline in cluster.lua, kills a node, adds a stage by a reload, and checks what has
--- happened to each stage. PAUSE_MS is the pause between steps, for reading the output (default 2000).

local dozor = require "dozor"

local PAUSE_MS = tonumber(os.getenv "PAUSE_MS" or "") or 2000
local stages = {} -- the children of the pipeline after the previous step

--- Returns the children once the last stage runs as a new process. Stages start in order, so all of them run by then.
local function wait_for_last_stage(count)
  local deadline, old_pid = dozor.now() + 60000, stages[count] and stages[count].pid
  while dozor.now() < deadline do
    local children = dozor.supervisor.is_running "pipeline" and dozor.supervisor.children "pipeline" or {}
    local last = children[count]
    if last and last.status == "running" and last.pid ~= old_pid then return children end
    dozor.sleep(5)
  end
  error "gave up waiting for the last stage to start"
end

local function describe(old, new)
  local node = new.node_id:match "^[^@]+"
  if not old then return "started on " .. node end
  if new.pid == old.pid then return "still running on " .. node end
  if new.node_id == old.node_id then return "restarted on " .. node end
  return "migrated to " .. node
end

--- Prints what has happened to each stage. Raises an error if that is not as expected, or if a stage does not work.
local function show(expected)
  for i, stage in ipairs(wait_for_last_stage(#expected)) do
    local outcome = describe(stages[i], stage)
    print(("   %s  %s"):format(stage.id, outcome))
    assert(outcome == expected[i], "expected: " .. expected[i])
    local has_old_state = dozor.call(stage.pid, 1) > 1
    assert(has_old_state == (stages[i] ~= nil and stages[i].pid == stage.pid), stage.id .. " has the wrong state")
    stages[i] = stage
  end
  dozor.sleep(PAUSE_MS)
end

local function add_stage_to_config()
  local file = assert(io.open(dozor.resolve_path "cluster.lua", "r+"))
  local config = file:read("*a"):gsub('"index", behavior = "stage" },', '%0 { id = "notify", behavior = "stage" },')
  assert(file:seek "set" and file:write(config) and file:close())
end

--- Runs `dozor reload`, which prints its plan and its outcome.
local function reload()
  local script = dozor.self()
  local options = { args = { "reload" }, stdio = { nil, 1, 2 } }
  local command = assert(dozor.uv.spawn(dozor.uv.exepath(), options, function(code) dozor.send(script, code) end))
  assert(dozor.receive(60000) == 0, "the reload has failed")
  command:close()
end

print "A rest_for_one supervisor runs the pipeline fetch -> parse -> index on three nodes."
show { "started on a", "started on b", "started on c" }

print "\nA malformed message crashes parse. It restarts, and so does the stage that depends on it."
assert(not pcall(dozor.call, stages[2].pid, "oops"), "parse did not crash")
show { "still running on a", "restarted on b", "restarted on c" }

print "\nNode c is killed with kill -9. Its stage migrates to another node."
local os_pid = dozor.call(dozor.spawn("os_pid", {}, { node = stages[3].node_id }), "get")
assert(dozor.uv.kill(os_pid, "sigkill"))
show { "still running on a", "still running on b", "migrated to b" }

-- The script `run` makes the copy. Without it, the edit would change the example itself.
if os.getenv "IS_PIPELINE_COPY" then
  print "\nA fourth stage is added to cluster.lua. `dozor reload` starts it, and the others keep their state."
  add_stage_to_config()
  reload()
  show { "still running on a", "still running on b", "still running on b", "started on a" }
end

dozor.shutdown(0)
