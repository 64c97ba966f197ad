--- specs.lua - random supervisor specs, and random edits of them. The `args` of a child are the ledger's pid,
--- the child's path and a version, which is unique in a test.
local M = {}
M.__index = M

local MAX_DEPTH = 3
local IDS = { "a", "b", "c", "d", "e", "f" } -- few, so that a removed id is sometimes listed again
local RESTARTS = { "permanent", "permanent", "permanent", "transient", "transient", "temporary" }
local STRATEGIES = {
  nested = { "one_for_one", "rest_for_one", "one_for_all" },
  ordinary = { "one_for_one", "rest_for_one", "one_for_all" },
  shared_children = { "one_for_one" },
  shared_tree = { "rest_for_one", "one_for_all" },
}
local SELECTORS = {
  false, false, false, false, "round_robin", "hash", { node = "node-2" }, { node = "node-1" },
  { where = { number = 3 } }, { where = { is_extra = true } },
}

local function copy(value)
  if type(value) ~= "table" then return value end
  local result = {}
  for key, field in pairs(value) do result[key] = copy(field) end
  return result
end

function M:pick(list) return list[self.random(1, #list)] end

function M:chance(percent) return self.random(1, 100) <= percent end

function M:next_number()
  self.number = self.number + 1
  return self.number
end

function M:selector() return copy(self:pick(SELECTORS)) or nil end

--- The limit is never reached, and shows in `supervisor.stats` which spec a supervisor has.
function M:intensity() return { max_restarts = 1000 + self:next_number(), within_ms = 3600000 } end

function M:worker(path, id)
  return { id = id, behavior = "probe", args = { self.ledger, path, self:next_number() }, restart = self:pick(RESTARTS) }
end

function M:child(parent_path, id, depth)
  local path = parent_path .. "/" .. id
  local child = self:worker(path, id)
  if depth < MAX_DEPTH and self:chance(25) then
    -- Its start fails while a child is pinned to a lost node, which without a backoff would exceed any limit at once.
    child = { id = id, supervisor = self:supervisor(path, "nested", depth + 1), restart = "permanent" }
    child.backoff = { first_ms = 50, max_ms = 50 }
  end
  child.node_selector = self:selector()
  return child
end

function M:supervisor(path, kind, depth)
  local spec = { restart_intensity = self:intensity(), node_selector = self:selector() }
  if kind ~= "shared_tree" and self:chance(15) then
    spec.strategy, spec.child_template = "simple_one_for_one", self:worker(path)
    spec.child_template.restart = self:pick { "permanent", "transient" }
    return spec
  end
  spec.strategy, spec.children = self:pick(STRATEGIES[kind]), {}
  for i = 1, self.random(1, depth == 1 and 5 or 3) do spec.children[i] = self:child(path, IDS[i], depth) end
  return spec
end

function M:root(name, kind)
  local spec = self:supervisor(name, kind, 1)
  spec.name = name
  return spec
end

--- Lists a spec and all its nested specs, as the places that an edit can change.
local function places(spec, path, kind, depth, all)
  all[#all + 1] = { spec = spec, path = path, kind = kind, depth = depth }
  for _, child in ipairs(spec.children or {}) do
    if child.supervisor then places(child.supervisor, path .. "/" .. child.id, "nested", depth + 1, all) end
  end
  return all
end

local function unused_id(spec)
  local used = {}
  for _, child in ipairs(spec.children) do used[child.id] = true end
  for _, id in ipairs(IDS) do
    if not used[id] then return id end
  end
end

--- Each edit gets a place, and a position in its list of children.
local EDITS = {
  function(self, at) at.spec.strategy = self:pick(STRATEGIES[at.kind]) end,
  function(self, at) at.spec.restart_intensity = self:intensity() end,
  function(self, at) at.spec.node_selector = self:selector() end,
  function(self, at)
    local id, children = unused_id(at.spec), at.spec.children
    if id then table.insert(children, self.random(1, #children + 1), self:child(at.path, id, at.depth)) end
  end,
  function(_, at, i)
    if at.spec.children[2] then table.remove(at.spec.children, i) end
  end,
  function(self, at, i)
    local children = at.spec.children
    local moved = table.remove(children, i)
    table.insert(children, self.random(1, #children + 1), moved)
  end,
  function(self, at, i) at.spec.children[i].node_selector = self:selector() end,
  function(self, at, i) at.spec.children[i].shutdown_timeout_ms = 5000 + self:next_number() end,
  function(self, at, i) -- replaces a worker with a supervisor, or the other way round
    local old = at.spec.children[i]
    local new = self:child(at.path, old.id, at.depth)
    if not (old.supervisor and new.supervisor) then at.spec.children[i] = new end
  end,
}

local function new_args(self, child) child.args[3] = self:next_number() end

local WORKER_EDITS = {
  new_args,
  new_args,
  new_args,
  function(self, child) child.name = "name_" .. self:next_number() end,
  function(self, child) child.mailbox_limit = 1000 + self:next_number() end,
  function(self, child) child.restart = self:pick(RESTARTS) end,
  function(self, child) child.backoff = { first_ms = self.random(1, 30), max_ms = 30 } end,
}

function M:edit_once(at)
  local spec = at.spec
  if spec.child_template then
    if self:chance(60) then return new_args(self, spec.child_template) end
    return EDITS[self.random(2, 3)](self, at)
  end
  local i = self.random(1, #spec.children)
  if spec.children[i].args and self:chance(45) then return self:pick(WORKER_EDITS)(self, spec.children[i]) end
  self:pick(EDITS)(self, at, i)
end

--- True if the edits are not what the test is after: a supervisor changes to or from a template, which is refused,
--- or changes places with a temporary worker, whose record would not show which of the two is running.
local function is_unsuitable(old, new)
  if (old.child_template == nil) ~= (new.child_template == nil) then return true end
  for _, before in ipairs(old.children or {}) do
    for _, after in ipairs(new.children) do
      if before.id == after.id and before.supervisor and after.supervisor then
        if is_unsuitable(before.supervisor, after.supervisor) then return true end
      elseif before.id == after.id and (before.supervisor or after.supervisor) then
        if before.restart == "temporary" or after.restart == "temporary" then return true end
      end
    end
  end
  return false
end

--- Returns a copy of a root's spec with up to three edits, which `supervisor.update` must accept.
function M:edited(old, kind)
  local new = copy(old)
  for _ = 1, self:pick { 0, 1, 1, 1, 1, 2, 2, 2, 3, 3 } do self:edit_once(self:pick(places(new, new.name, kind, 1, {}))) end
  return is_unsuitable(old, new) and self:edited(old, kind) or new
end

--- Adds a change that `supervisor.update` must refuse. `added_id` is that of a child added to the root.
function M:spoil(spec, kind, added_id)
  local choice = self.random(1, 4)
  if choice == 1 and added_id and spec.children then
    table.insert(spec.children, self:worker(spec.name .. "/" .. added_id, added_id))
  elseif choice == 2 and kind ~= "ordinary" and spec.children then
    spec.strategy = kind == "shared_tree" and "one_for_one" or "one_for_all"
  elseif choice == 3 then
    spec.name = "other"
  elseif spec.children then
    spec.strategy, spec.children, spec.child_template = "simple_one_for_one", nil, self:worker(spec.name)
  else
    spec.strategy, spec.children, spec.child_template = "one_for_one", { self:worker(spec.name .. "/a", "a") }, nil
  end
end

local function selector_text(selector)
  if type(selector) ~= "table" then return selector and " by " .. selector or "" end
  return " on " .. (selector.node or selector.where.number and "number=" .. selector.where.number or "is_extra")
end

--- Describes a spec in a few lines, for the report of a failure.
function M.text(spec, indent)
  local lines = { ("%s max %d%s"):format(spec.strategy, spec.restart_intensity.max_restarts, selector_text(spec.node_selector)) }
  indent = (indent or "") .. "  "
  for _, child in ipairs(spec.children or { spec.child_template }) do
    local words = { indent .. (child.id or "template"), child.restart .. selector_text(child.node_selector) }
    words[#words + 1] = child.name
    words[#words + 1] = child.mailbox_limit and "mailbox " .. child.mailbox_limit
    words[#words + 1] = child.backoff and "backoff"
    words[#words + 1] = child.args and "v" .. child.args[3] or "= " .. M.text(child.supervisor, indent)
    lines[#lines + 1] = table.concat(words, " ")
  end
  return table.concat(lines, "\n")
end

function M.new(random, ledger) return setmetatable({ random = random, ledger = ledger, number = 0 }, M) end

return M
