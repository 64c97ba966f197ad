--- state.lua - `dozor state ls | show | mv | forget | backup`: the records in the store of the node that
--- answers.

local core = require "dozor.core"
local find = require "dozor.operate.find"
local paths = require "dozor.runtime.path"
local nodes = require "dozor.operate.nodes"
local process = require "dozor.process"
local records = require "dozor.store.client"
local serve = require "dozor.operate.serve"
local show = require("dozor.operate.call").show
local supervisor = require "dozor.supervisor"
local text = require "dozor.operate.text"
local uv = require "dozor.uv"

local M = {}

local HIDDEN = 4
local LIVE_BYTES = 1024 * 1024 -- of a live state that are shown
local LIVE_MS = 500

--- Calls visit(path, behavior, record, bytes) for each record whose path is this one, or below it; all of
--- them without one.
local function each(path, visit)
  local after, before = "state/", "state0" -- "0" follows "/"
  if path then
    after, before = "state/" .. path .. "/", "state/" .. path .. "0"
  end
  repeat
    local rows = records.ask("list", after, before)
    for i = 1, #rows, 2 do
      local its, behavior = rows[i]:match "^state/(.-)//(.*)$"
      visit(its, behavior, core.unpack(rows[i + 1]), #rows[i + 1])
      after = rows[i]
    end
  until #rows == 0
end

--- The records of exactly this path.
local function of(path)
  local found = {}
  each(path, function(its, behavior, record)
    if its == path then found[#found + 1] = { behavior = behavior, record = record } end
  end)
  return found
end

--- Moves the child's record to a free path, such as "meters~1/c-17", so that it begins anew. The root is
--- renamed, for clients may choose the ids. A copy that still runs cannot save any more.
---@param path string
---@return string? aside nil: it has saved nothing
function M.set_aside(path)
  local found = (records.shared() or records.are_used()) and of(path) or {}
  if #found == 0 then return end
  local n, aside = 0, nil
  repeat
    n = n + 1
    aside = path:gsub("/", "~" .. n .. "/", 1)
  until #of(aside) == 0
  for _, one in ipairs(found) do
    local key = "//" .. one.behavior
    local value
    repeat -- until nothing was saved in between
      value = records.ask("get", "state/" .. path .. key)
      if value then records.ask("put", "state/" .. aside .. key, nil, value) end
    until not value or records.ask("drop", "state/" .. path .. key, nil, value)
  end
  return aside
end

local function must_not_run(path)
  local ok, target = pcall(find.one, path)
  if ok and target.pid then
    serve.refuse("%s runs, and would save again what it knows: dozor stop %s", path, text.quoted(path))
  end
end

local actions = {}

function actions.ls(ask, path)
  local rows, count = { { "path", "behavior", "version", "bytes" } }, 0
  each(path, function(its, behavior, record, bytes)
    count = count + 1
    if ask.options.json then
      ask.json { path = its, behavior = behavior, version = record[2], bytes = bytes }
    else
      rows[#rows + 1] = { its, behavior, record[2], bytes }
      if #rows == 1000 then
        ask.out(text.columns(rows))
        rows = {}
      end
    end
  end)
  if ask.options.json then return end
  if count > 0 then
    ask.out(text.columns(rows))
  else
    ask.out "nothing is saved\n"
  end
end

--- The path's records in this node's store.
---@param path string
function M.saved(path)
  local trouble = records.trouble()
  if trouble then
    error(("the store of %s does not answer: %s"):format(text.short(core.node()), text.line(trouble)), 0)
  end
  return records.may_exist() and of(path) or {}
end

--- The state of a process of this node, read on its worker. Its mailbox is not waited for. False: it has
--- none.
---@param pid dozor.Pid
---@return { behavior: string, state: any, live: true }|false
function M.live(pid)
  local answer = nodes.at_once({ pid }, process.info, LIVE_MS)[1]
  if not answer then error("its worker is busy", 0) end
  local info = answer.ok and answer.value
  if not info or not info.worker then return false end
  local reader = core.spawn("@inspect", {}, nil, nil, HIDDEN, LIVE_MS, 0, 0, info.worker)
    or core.spawn_result(HIDDEN)
  if not reader then error("its worker is busy", 0) end
  local found = process.call(reader, { pid = pid, bytes = LIVE_BYTES }, LIVE_MS)
  return found and { behavior = info.behavior or "(table)", state = found.state, live = true } or false
end

local function show_live(ask, pid)
  local answers, silent = nodes.ask("live_state", pid, process.node_of(pid))
  nodes.tell_silent(ask.err, silent)
  local found = answers[1] and answers[1].value
  if not found then return false end
  if ask.options.json then
    ask.json(found)
  else
    ask.out(("%s, live: %s\n"):format(found.behavior, (show(found.state, ""))))
  end
  return true
end

--- A child's state is asked of the node where it runs, or ran last.
function actions.show(ask, word)
  local target = find.maybe(word, ask.options.node)
  if target and target.pid and show_live(ask, target.pid) then return end
  local path = target and target.path or word
  local node = not ask.options.node and target and target.child and target.child.node
  local answer = node and nodes.ask("saved", path, node)[1]
  local found = answer and answer.value or M.saved(path)
  if #found == 0 and node and not answer and not records.shared() then
    error(("the state of %s is not known: %s does not answer"):format(path, text.short(node)), 0)
  end
  if #found == 0 and not target and not path:find "/" then
    serve.refuse("%s does not run, so give its whole path: dozor state ls", path)
  end
  if #found == 0 then serve.refuse("%s has saved nothing: dozor state ls", path) end
  for _, one in ipairs(found) do
    if ask.options.json then
      ask.json { behavior = one.behavior, version = one.record[2], state = one.record[4] }
    else
      ask.out(("%s, version %s: %s\n"):format(one.behavior, one.record[2], show(one.record[4], "")))
    end
  end
end

--- Deletes a record. A child of ensure_child is gone then; a child of its supervisor's spec begins with init.
function actions.forget(ask, path)
  must_not_run(path)
  local ok, target = pcall(find.one, path)
  if ok and target.sup and target.child and records.ask("get", "child/" .. path) then
    supervisor.forget_child(target.sup, target.child.id)
  else
    local above, id = path:match "^(.+)/([^/]+)$"
    if not above or #of(path) == 0 then serve.refuse("%s has saved nothing: dozor state ls", path) end
    kept.forget(core.node(), above, kept.id_in(id))
  end
  ask.note("state forget", path)
  ask.out(path .. " is forgotten\n")
end

--- Moves a record: a child at `to` begins with the state saved at `from`.
function actions.mv(ask, from, to)
  if not to then serve.refuse "where to? dozor state mv PATH PATH" end
  if not to:find "^[^/].*/[^/]+$" or to:find "//" then
    serve.refuse("%s is no path of a child, such as meters/c-17", to)
  end
  must_not_run(from)
  must_not_run(to)
  local found = of(from)
  if #found == 0 then serve.refuse("%s has saved nothing: dozor state ls", from) end
  if #of(to) > 0 then
    serve.refuse("%s has saved something, too: dozor state forget %s", to, text.quoted(to))
  end
  for _, one in ipairs(found) do
    local key = "//" .. one.behavior
    records.ask("put", "state/" .. to .. key, nil, core.pack(one.record))
    records.ask("drop", "state/" .. from .. key)
  end
  ask.note("state mv", from .. " " .. to)
  ask.out(("%s begins with what %s has saved\n"):format(to, from))
end

local function must_share(folder, askers)
  local own = uv.fs_stat(folder)
  if own and ("%d:%d"):format(own.dev, own.ino) == askers and uv.fs_access(folder, "W") then return end
  local writable = os.getenv "STATE_DIRECTORY" -- of systemd
  serve.refuse(
    "the node writes the backup, and cannot write to your %s%s",
    folder,
    writable and "; it can to " .. writable or ""
  )
end

function actions.backup(ask, file)
  if file:sub(1, 1) ~= "/" then
    serve.refuse("the node may run elsewhere: give the whole path of the file")
  end
  if ask.options.folder then must_share(file:match "^.*/", ask.options.folder) end
  local there = uv.fs_lstat(file)
  if there and (there.size > 0 or there.type ~= "file") then
    serve.refuse("%s is there already; a backup makes a new file", file)
  end
  local failure = require("dozor.store.service").backup(file)
  if failure then serve.refuse("%s", failure) end
  ask.out("saved to " .. file .. "\n")
end

---@param ask dozor.operate.Ask
function M.state(ask)
  local action = actions[ask.words[1]]
  if not action then serve.refuse "what? dozor state ls | show | mv | forget | backup" end
  if ask.words[1] ~= "ls" and not ask.words[2] then
    serve.refuse("which? dozor state %s PATH", ask.words[1])
  end
  if action == actions.show then return action(ask, ask.words[2]) end
  if not records.may_exist() then
    serve.refuse("%s has no store: nothing here saves its state", core.node())
  end
  local trouble = records.trouble()
  if trouble then
    ask.err(
      ("dozor: the store of %s does not answer: %s\n"):format(text.short(core.node()), text.line(trouble))
    )
    return 1
  end
  action(ask, ask.words[2], ask.words[3])
  return 0
end

return M
