--- plan.lua - merges what the nodes would change in a reload into one plan, and formats that plan as
--- text and for --json. docs/look-up/command-output.md describes both forms.

local json = require "dozor.json"
local paths = require "dozor.runtime.path"
local text = require "dozor.control.text"
local util = require "dozor.runtime.util"

local M = {}

local SIGNS = { start = "+", stop = "-", restart = "~", apply = "~" }
local MAX_SIBLINGS, MAX_NAMED = 8, 8 -- beyond these limits, the text gives a count instead of names

local LOSES_STATE = "is loaded again, and loses its state"
local RAISED = "the version of %s is raised from %d to %d, so this reload cannot be undone"
local LOWERED = "the version of %s is lowered from %d to %d, so children with newer records cannot start"
local KEEP_THEIR_CODE = "scripts, temporary children and unsupervised processes "
  .. "keep their old code until they end"

---@class dozor.reload.Plan the fields that --json adds
---@field changes table[]
---@field files string[]
---@field modules string[]
---@field kept { file: string, why: string }[]
---@field nodes { action: "add"|"remove", node: string }[]
---@field obstacles { subject: string, message: string }[]
---@field notes string[]
---@field down string[]
---@field is_reversible boolean

---@return dozor.reload.Plan
function M.new()
  local plan = { is_reversible = true } ---@type table<string, any>
  for _, name in ipairs { "changes", "files", "modules", "kept", "nodes", "obstacles", "notes", "down" } do
    plan[name] = json.list {}
  end
  return plan
end

local function add_once(list, item)
  if not util.contains(list, item) then list[#list + 1] = item end
end

local function add_obstacle(plan, subject, message)
  for _, known in ipairs(plan.obstacles) do
    if known.subject == subject and known.message == message then return end
  end
  table.insert(plan.obstacles, { subject = subject, message = message })
end

local function add_kept(plan, kept)
  for _, known in ipairs(plan.kept) do
    if known.file == kept.file then return end
  end
  table.insert(plan.kept, kept)
end

--- Adds a node's reply to the request "read".
---@param plan dozor.reload.Plan
---@param notes dozor.reload.Remark[] the same node's reply to the request "join_peers"
function M.add_reading(plan, read, notes)
  for _, file in ipairs(read.code.changed) do
    add_once(plan.files, file)
  end
  if read.code.warning then add_once(plan.notes, read.code.warning) end
  for _, module in ipairs(read.code.modules) do
    add_once(plan.modules, module.file)
    add_once(plan.notes, KEEP_THEIR_CODE)
  end
  for _, kept in ipairs(read.code.kept) do
    add_kept(plan, kept)
  end

  for _, obstacle in ipairs(read.code.obstacles) do
    add_obstacle(plan, obstacle.subject, obstacle.message)
  end
  for _, obstacle in ipairs(read.obstacles) do
    add_obstacle(plan, obstacle.subject, obstacle.text .. "; needs a rolling restart")
  end

  for _, note in ipairs(notes) do
    add_once(plan.notes, ("%s: %s"):format(note.subject, note.text))
  end
  if read.is_unfinished then
    add_once(plan.notes, "the last reload has stopped, so this one cannot be undone either")
    plan.is_reversible = false
  end

  for _, version in ipairs(read.code.versions) do
    local is_raised = version.new > version.old
    add_once(plan.notes, (is_raised and RAISED or LOWERED):format(version.behavior, version.old, version.new))
    if is_raised then plan.is_reversible = false end
  end
end

local function key_of(change)
  local parts = { change.path, tostring(change.action == "start") } -- a path may both start and stop
  for _, field in ipairs(change.fields) do
    util.append(parts, { field.field, field.old, field.new })
  end
  return table.concat(parts, "\0")
end

--- Merges the changes of all nodes into one list, in the form of --json. Several nodes may report the same
--- change: every share of a shared supervisor reports a change of the spec, but only the share that runs the
--- child reports a restart.
local function merge(steps, outdated)
  local merged, by_key = json.list {}, {}
  for _, step in ipairs(steps) do
    for _, change in ipairs(step.changes) do
      local key = key_of(change)
      local known = by_key[key] or { action = "apply", path = change.path, nodes = json.list {} }
      if not by_key[key] then merged[#merged + 1] = known end
      by_key[key] = known

      if change.action ~= "apply" then known.action = change.action end
      if change.node then add_once(known.nodes, change.node) end

      -- Name no changed file for a child that stops permanently, because its code is not the reason for the
      -- stop.
      local process = change.action ~= "stop" and outdated[change.outdated]
      util.merge(known, {
        fields = json.list(change.fields),
        file = process and process.file or nil,
        because = change.because and paths.join(change.supervisor, change.because),
        pending = change.pending,
        is_job = change.is_job,
        has_finished = change.has_finished,
        keeps_state = change.keeps_state,
        moves = change.moves,
        is_reordered = change.reordered,
        has_old_template = change.old_template,
      })
    end
  end
  return merged
end

--- Adds the steps of all nodes, in the order in which they are applied.
---@param plan dozor.reload.Plan
---@param steps table[]
---@param outdated table<dozor.Pid, { file: string, keeps: string? }>
function M.add_steps(plan, steps, outdated)
  plan.changes = merge(steps, outdated)

  local streams = 0
  for _, entry in pairs(outdated) do
    if entry.keeps == "stream" then streams = streams + 1 end
    if entry.keeps == "temporary" or entry.keeps == "unsupervised" then
      add_once(plan.notes, KEEP_THEIR_CODE)
    end
  end
  local note = "open WebSockets, streams and TCP connections that keep their old code: "
  if streams > 0 then table.insert(plan.notes, note .. text.number(streams)) end
end

-- --------------------------------------------------------------------------------------------------- text --

--- Joins the first few names, and counts the rest.
---@param names string[]
---@return string
function M.list_of(names)
  local shown = table.concat(names, ", ", 1, math.min(#names, MAX_NAMED))
  if #names <= MAX_NAMED then return shown end
  return ("%s and %s more"):format(shown, text.number(#names - MAX_NAMED))
end

local function causes_of(change)
  local causes = {}
  for i, field in ipairs(change.fields) do
    causes[i] = ("%s %s -> %s"):format(field.field, field.old, field.new)
  end
  if change.file then causes[#causes + 1] = change.file .. " has changed" end
  if change.has_old_template then causes[#causes + 1] = "the template has changed" end
  if change.is_reordered then causes[#causes + 1] = "its position has changed" end
  if change.moves then causes[#causes + 1] = "its node is excluded" end
  if change.because then causes[#causes + 1] = paths.last(change.because) .. " has changed" end
  return causes
end

local function effect_of(change, count, has_siblings)
  if count > 1 then return "restarts " .. text.plural(count, "child", "children") end
  if change.has_finished then return "had finished, and runs again" end
  if change.action == "restart" then return not has_siblings and "restarts" or nil end
  if change.action == "start" then return "starts" end
  if change.action == "apply" then
    return change.is_job and "the running job keeps its old code and arguments" or "nothing restarts"
  end
  if change.is_job then return "the running job stops for good" end
  return change.keeps_state and "stops; its saved state is kept" or "stops"
end

local function is_plain_restart(change)
  return change.action == "restart" and #change.fields == 0 and not (change.pending or change.has_finished)
end

--- Turns "rooms/r1/world" into "rooms/*/world".
local function pattern_of(path)
  local above, id = path:match "^(.*/)[^/]+(/[^/]+)$"
  return above and above .. "*" .. id or path
end

--- Groups the changes into the lines of the printed plan. The children of one supervisor that restart for the
--- same reason share a line. If many subtrees have a child with the same id, as in "rooms/*/world", those
--- children share a line too. A child that restarts only because a sibling has changed is listed on that
--- sibling's line.
local function group(changes)
  local patterns, subtrees = {}, {}
  for _, change in ipairs(changes) do
    local pattern = pattern_of(change.path)
    patterns[change], subtrees[pattern] = pattern, (subtrees[pattern] or 0) + 1
  end

  local lines, by_path, by_reason, siblings = {}, {}, {}, {}

  local function add(change)
    local all = (change.path:match "^.*/" or "") .. "*"
    if subtrees[patterns[change]] > MAX_SIBLINGS then all = patterns[change] end
    local reason = is_plain_restart(change) and all .. table.concat(causes_of(change))
    local line = by_reason[reason] or { change = change, count = 0, all = all, siblings = {} }
    if line.count == 0 then lines[#lines + 1] = line end
    if reason then by_reason[reason] = line end
    line.count = line.count + 1
    by_path[change.path] = line
  end

  for _, change in ipairs(changes) do
    if change.because and is_plain_restart(change) then
      siblings[#siblings + 1] = change
    else
      add(change)
    end
  end

  for _, change in ipairs(siblings) do
    local line = by_path[change.because]
    if line then
      table.insert(line.siblings, paths.last(change.path))
    else
      add(change)
    end
  end
  return lines
end

local function row_of(line, labels)
  local change, siblings = line.change, line.siblings
  local parts = causes_of(change)
  parts[#parts + 1] = effect_of(change, line.count, #siblings > 0)
  if change.pending then parts[#parts + 1] = "will be pending: " .. text.line(change.pending) end
  if #siblings > 0 then
    local named = #siblings <= MAX_SIBLINGS and table.concat(siblings, ", ")
    parts[#parts + 1] = "also restarts " .. (named or text.plural(#siblings, "sibling"))
  end

  local path = line.count > 1 and line.all or change.path
  path = path:gsub("^[^/]+", labels)
  return { SIGNS[change.action] .. " " .. path, table.concat(parts, "; ") }
end

--- Adds a row for each changed file, and one for all the other modules that are loaded again.
local function add_file_rows(rows, plan)
  local is_module, is_changed, others = util.set_of(plan.modules), util.set_of(plan.files), {}
  for _, file in ipairs(plan.files) do
    table.insert(rows, { "~ " .. file, is_module[file] and LOSES_STATE or "is loaded again" })
  end

  for _, file in ipairs(plan.modules) do
    if not is_changed[file] then table.insert(others, file) end
  end
  if #others == 1 then table.insert(rows, { "~ " .. others[1], LOSES_STATE }) end
  if #others > 1 then
    table.insert(
      rows,
      { ("~ %s unchanged modules"):format(text.number(#others)), "are loaded again, and lose their state" }
    )
  end
end

--- Returns a note for each reason why files stay loaded.
local function kept_notes(plan)
  local notes = {}
  for i, same in ipairs(util.group_by(plan.kept, function(kept) return kept.why end)) do
    local subject = #same == 1 and same[1].file or ("each of %s files"):format(text.number(#same))
    notes[i] = ("%s stays loaded, because it %s"):format(subject, same[1].why)
  end
  return notes
end

--- Returns the plan as lines of text. The string is empty if the plan has no changes and no notes.
---@param plan dozor.reload.Plan
---@param labels table<string, string> maps the path of a root supervisor to the name that is printed for it
---@return string
function M.text(plan, labels)
  local rows = {}
  for i, line in ipairs(group(plan.changes)) do
    rows[i] = row_of(line, labels)
  end
  add_file_rows(rows, plan)

  for _, change in ipairs(plan.nodes) do
    local start = "unless it is running, start it with dozor up --node "
      .. text.short(change.node)
      .. " CONFIG"
    rows[#rows + 1] = change.action == "add" and { "+ " .. change.node, "is added to the nodes; " .. start }
      or { "- " .. change.node, "is removed from the nodes; if it is running, drain it and stop it" }
  end

  for _, obstacle in ipairs(plan.obstacles) do
    rows[#rows + 1] = { "! " .. obstacle.subject, obstacle.message }
  end

  local lines = { text.columns(rows) }
  for _, note in ipairs(util.append(kept_notes(plan), plan.notes)) do
    lines[#lines + 1] = text.format("note: %s\n", note)
  end
  return table.concat(lines)
end

--- Counts the changes of each action, in a string such as "1 child started".
---@param plan dozor.reload.Plan
---@return string
function M.totals(plan)
  local counts, parts = { start = 0, restart = 0, stop = 0, apply = 0, pending = 0 }, {}
  for _, change in ipairs(plan.changes) do
    local is_child = change.path:find("/", 1, true)
    local kind = change.pending and "pending" or change.action
    if is_child then counts[kind] = counts[kind] + 1 end
  end

  for _, kind in ipairs { { "start", "started" }, { "restart", "restarted" }, { "stop", "stopped" } } do
    local count = counts[kind[1]]
    if count > 0 then parts[#parts + 1] = text.plural(count, "child", "children") .. " " .. kind[2] end
  end
  if counts.pending > 0 then
    parts[#parts + 1] = text.plural(counts.pending, "child", "children") .. " pending"
  end
  return #parts > 0 and table.concat(parts, ", ") or "no children were restarted"
end

return M
