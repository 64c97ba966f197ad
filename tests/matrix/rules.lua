--- rules.lua - judges a case by the seven rules of planned operations. Each rule is a function of the case,
--- of what was seen (see `observe` in matrix.lua), and of `broken(finding, evidence)`.

local cases = require "cases"
local cluster = require "cluster"

local function is_within(path, top) return (path .. "/"):sub(1, #top + 1) == top .. "/" end

local POSITION = { elder = 1, x = 2, w = 2, younger = 3 }

--- True if a crash of `target` would restart a sibling that is at or above `path`.
local function takes_along(case, target, path)
  local parent, id = target:match "^(.*)/(.*)$"
  local sibling = parent and is_within(path, parent) and path:match("^/([^/]+)", #parent + 1)
  if not sibling or sibling == id or target == case.subject and case.restart == "temporary" then return false end

  local strategy = cases.strategy_of(case, parent)
  return strategy == "one_for_all" or strategy == "rest_for_one" and POSITION[sibling] > POSITION[id]
end

--- True if `condition` holds for a target that the operation does not spare.
local function any_target(case, condition)
  local op = case.op
  local is_spared = not op.names and (not case.runs or op.spares and case.restart == "temporary")
  for _, target in ipairs(op.targets(case)) do
    if not (is_spared and is_within(target, case.subject)) and condition(target) then return true end
  end
  return false
end

local function is_targeted(case, path)
  return any_target(case, function(target) return is_within(path, target) end)
end

local function is_taken_along(case, path)
  return any_target(case, function(target) return takes_along(case, target, path) end)
end

local function is_affected(case, path) return is_targeted(case, path) or is_taken_along(case, path) end
local function is_killed(case, path) return case.op.is_crash or case.op.kills and is_targeted(case, path) end
local function has_new_parent(case) return is_affected(case, case.parent) end
local function is_forgotten(case) return case.how == "added" and is_affected(case, case.root) end

--- `dozor restart` of a root names its children, except stopped ones. A move names only a running child.
local function is_named(case, seen)
  local name = case.op.name
  if name == "restart_parent" then return case.parent == case.root and case.state ~= "stopped" end
  return name == "restart" or name == "kill" or (name == "move" or name == "move_outside") and not seen.has_finished
end

local function may_end(case, seen)
  return case.restart == "temporary" and is_affected(case, case.subject) and not is_named(case, seen)
end

local function is_lost_subtree(case, seen) return case.shape == "subtree" and may_end(case, seen) end
local function is_pool(case) return case.code == "pool" end
local function is_killed_unsaved(case) return is_killed(case, case.worker) and case.code == "saving" end

--- A sibling's crash stops the worker gracefully, so only a worker that is a target itself may lose its turns.
local function is_back_at_checkpoint(case)
  return case.code == "checkpointed" and is_killed(case, case.worker) and is_targeted(case, case.worker)
end

local function is_repeated_by_group(case)
  return case.restart == "transient" and case.can_finish and is_taken_along(case, case.subject)
end

local function is_left_running(case, seen)
  local is_job = case.kind == "shared" and case.subject == case.x and case.restart == "temporary"
  return is_job and case.op.name:find "^move" and not seen.result.ok and seen.marks("alive")[1] and not seen.marks("init")[1]
end

--- The only findings that are allowed, each with its reason and its condition.
local EXCEPTIONS = {
  { "runs again", "rule 7 overrides rule 3", has_new_parent },
  { "has no process", "rule 7 overrides rule 1", is_forgotten },
  { "has ended", "the same, for a temporary child", is_forgotten },
  { "runs again", "a group's restart repeats its transient children", is_repeated_by_group },
  { "the operation fails", "a move may refuse to repeat an independent, shared, temporary child", is_left_running },
  { "is on the wrong node", "the same refusal", is_left_running },
  { "is not restarted", "likewise", is_left_running },
  { "runs a callback although it is killed", "only the pool is killed, and its members exit with it", is_pool },
  { "has lost state", "a killed process runs no callbacks", is_killed_unsaved },
  { "has lost state", "a crash, a kill or the loss of its node takes a child back to its last checkpoint", is_back_at_checkpoint },
  { "has ended", "a temporary child ends with its node or its group", may_end },
  { "is unhealthy", "`dozor status` reports a temporary subtree that has ended so", is_lost_subtree },
}

local function must_run(case, seen) return case.runs and case.restart ~= "temporary" and not seen.has_finished end

local function runs_again(case, seen)
  if must_run(case, seen) or case.state == "sleeping" or is_named(case, seen) then return false end
  local witness = case.shape == "subtree" and not seen.has_finished and case.x .. "/elder" or case.worker
  return seen.marks("init", witness)[1] ~= nil
end

local function one_process_with_its_state(case, seen, broken)
  local alive = seen.marks "alive"
  if #alive > 1 then broken "has several processes" end
  if #alive == 0 and must_run(case, seen) then broken "has no process" end
  if case.state == "sleeping" and not seen.count then broken "does not wake up" end
  local is_saved = case.code == "durable" or case.code == "checkpointed" or case.code == "saving" and case.restart ~= "temporary"
  if is_saved and seen.count and seen.count < seen.answered then
    broken("has lost state", ("it has counted %d of %d answered calls"):format(seen.count, seen.answered))
  end
  for _, path in ipairs(seen.siblings) do
    local count = #seen.marks("alive", path)
    local is_needed = not is_within(path, case.subject) or alive[1]
    if count > 1 then broken("has several processes", path) end
    if count == 0 and is_needed then broken(is_within(path, case.x) and "has no process" or "has lost a sibling", path) end
  end
  if seen.problem then broken("is unhealthy", seen.problem) end
end

local function where_binds_the_subtree(case, seen, broken)
  local destination = case.op.destination and case.op.destination(case)
  for _, path in ipairs { case.worker, unpack(seen.siblings) } do
    for _, start in ipairs(seen.marks("init", path)) do
      local is_lifted = destination == cluster.A and is_within(path, case.subject)
      if start.node == cluster.A and not is_lifted then broken("starts outside its `where`", path) end
    end
  end
  local alive = seen.marks("alive")[1]
  if alive and destination and is_affected(case, case.worker) and alive.node ~= destination then
    broken("is on the wrong node", "expected " .. destination)
  end
end

local function ended_children_stay_ended(case, seen, broken)
  if runs_again(case, seen) then broken "runs again" end
end

local function only_the_affected_restart(case, seen, broken)
  local starts, alive = seen.marks "init", seen.marks("alive")[1]
  local max_starts = case.op.max_starts and case.op.max_starts(case) or 1
  -- An undo may come first, and a target that finishes in its handover is not restarted.
  local is_certain = case.op.name ~= "undone_reload" and (case.op.is_indirect or case.state ~= "finishing")
  for _, path in ipairs { case.worker, unpack(seen.siblings) } do
    local has_started, may_start = seen.marks("init", path)[1], is_affected(case, path)
    local is_rule_3 = is_within(path, case.subject) and runs_again(case, seen)
    if has_started and not may_start and not is_rule_3 then broken("restarts needlessly", path) end
    local is_due = starts[1] or is_certain
    if may_start and is_due and not has_started and seen.marks("alive", path)[1] then broken("is not restarted", path) end
    if #seen.marks("init", path) > max_starts then broken("restarts too often", path) end
  end
  if case.state == "finished" and is_repeated_by_group(case) and not starts[1] then broken "does not run again with its group" end
  if case.runs and case.restart == "temporary" and not seen.has_finished and not alive then broken "has ended" end
  if alive and starts[1] and case.code ~= "native" and starts[#starts].value ~= tostring(cluster.release) then
    broken("runs the wrong code", "expected release " .. cluster.release)
  end
end

local function same_steps_for_every_process(case, seen, broken)
  if case.op.is_crash then return end
  if not seen.result.ok and not seen.has_finished then broken("the operation fails", seen.result.text:sub(-400)) end
  for _, path in ipairs { case.worker, unpack(seen.siblings) } do
    local is_job = case.restart == "temporary" and is_within(path, case.subject) and not is_named(case, seen)
    local needs_before_move = (path ~= case.worker or case.has_before_move) and not is_job
    local previous, steps = seen.first_pid[path], {} -- pid -> its marks so far, as a string
    if is_killed(case, path) then previous = nil end
    for _, mark in ipairs(seen.marks(nil, path)) do
      steps[mark.pid] = (steps[mark.pid] or "") .. " " .. mark.what
      if mark.what == "init" then
        local old = previous and (steps[previous] or "")
        if old and select(2, old:gsub("terminate", "")) ~= 1 then
          broken("starts before terminate has run once", path)
        elseif old and needs_before_move and not seen.has_finished and not old:find "before_move terminate$" then
          broken(old:find "before_move" and "before_move is not the last turn" or "gets no before_move", path)
        end
        previous = mark.pid
      end
    end
    local last = previous and (steps[previous] or "")
    if last and not last:find "alive" and not last:find "terminate" then broken("ends without terminate", path) end
  end
  for _, path in ipairs(case.op.kills and case.op.targets(case) or {}) do
    if seen.marks("before_move", path)[1] or seen.marks("terminate", path)[1] then broken("runs a callback although it is killed", path) end
  end
  if must_run(case, seen) and not is_forgotten(case) and seen.interrupted then broken("fails an open call", seen.interrupted) end
end

local function messages_wait(case, seen, broken)
  if may_end(case, seen) or is_forgotten(case) then return end
  if seen.refused then broken("refuses a message", seen.refused) end
  local copies = {}
  for _, mark in ipairs(seen.marks "cast") do
    copies[tonumber(mark.value)] = (copies[tonumber(mark.value)] or 0) + 1
  end
  for serial = 1, seen.casts do
    if copies[serial] ~= 1 then
      return broken("loses or repeats a cast", ("cast %d arrived %d times"):format(serial, copies[serial] or 0))
    end
  end
end

local function forgetting_is_reported(case, seen, broken)
  if case.op.is_crash then return end
  local report = seen.result.text .. (case.state == "finishing" and seen.log or "") -- a command looks beforehand
  local function is_reported(path) return report:find(path .. "%f[^%w/]") end
  local was_active = case.subject ~= case.x or case.runs and not seen.has_finished
  local is_gone = not seen.marks("alive", case.shape == "flat" and case.x or case.x .. "/elder")[1]
  if is_forgotten(case) and was_active and is_gone and not is_reported(case.x) then broken("is forgotten silently", case.x) end
  if has_new_parent(case) and runs_again(case, seen) and not is_reported(case.subject) then
    broken("runs again silently", case.subject)
  end
end

local RULES = {
  one_process_with_its_state,
  where_binds_the_subtree,
  ended_children_stay_ended,
  only_the_affected_restart,
  same_steps_for_every_process,
  messages_wait,
  forgetting_is_reported,
}

--- Returns a line for each finding that no exception allows.
return function(case, seen)
  local lines = {}
  for number, rule in ipairs(RULES) do
    rule(case, seen, function(finding, evidence)
      for _, exception in ipairs(EXCEPTIONS) do
        if exception[1] == finding and exception[3](case, seen) then return end
      end
      lines[#lines + 1] = ("%s breaks rule %d: %s (%s)"):format(case.name, number, finding, evidence or case.subject)
    end)
  end
  return lines
end
