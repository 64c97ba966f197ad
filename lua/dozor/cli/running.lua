--- running.lua - finds the nodes on this machine through their control sockets, and exchanges frames with
--- them. It runs in the client.

local bit = require "bit"
local ffi = require "ffi"
local luv = require "luv"
local frames = require "dozor.control.frames"

ffi.cdef [[
int getsockopt(int, int, int, void *, unsigned *);
unsigned geteuid(void);
]]

local M = {}

M.REPLY_MS = 2000 -- a healthy node replies within this time
local FRAME_BYTES = 8 * 1024 * 1024
local SOL_SOCKET, SO_PEERCRED = 1, 17
local OTHERS_MODE = tonumber("077", 8)
local STATES = {
  R = "running",
  S = "sleeping",
  I = "sleeping",
  D = "waiting for disk I/O",
  T = "stopped",
  t = "stopped",
  Z = "a zombie (exited, but not yet reaped)",
  X = "a zombie (exited, but not yet reaped)",
}

--- Runs luv's loop until done() is true or `ms` have passed (nil: no timeout). Returns the result of done().
---@param done fun(): any
---@param ms? integer
function M.wait(done, ms)
  local late, timer = false, ms and luv.new_timer()
  if timer then
    luv.update_time()
    timer:start(ms, 0, function() late = true end)
  end

  while not done() and not late do
    luv.run "once"
  end

  if timer then timer:close() end
  return done()
end

-- -------------------------------------------------------------------------------------------- connections --

---@class dozor.cli.Running
---The node's id, or local-PID if it is not in a cluster. Until the node has greeted, this is the name of its
---socket, which is a hash if the id is long.
---@field name string
---@field process? integer the OS process id; nil if the connection was not accepted
---@field user? integer the uid of that process
---@field knows? string[] the ids of the nodes in its cluster, its own first; nil until the node has sent them
---@field stopping? boolean the node has reported that it is stopping
---@field lacks_descriptors? boolean the node refused the connection for lack of descriptors or threads
---@field full? boolean the socket's backlog is full
---@field absent? boolean nothing listens on the socket
---@field ended? boolean the node has closed the connection, or has sent a malformed frame
---@field pipe any a luv pipe
---@field text string the bytes that have been received and not yet parsed
local Node = {}
Node.__index = Node

local function peer_process(pipe)
  local credentials, size = ffi.new "int[3]", ffi.new("unsigned[1]", 12)
  if ffi.C.getsockopt(pipe:fileno(), SOL_SOCKET, SO_PEERCRED, credentials, size) ~= 0 then return nil end
  return credentials[0], credentials[1]
end

--- Connects to a control socket, and removes the socket if a killed node left it behind. A suspended node
--- accepts no connections, so its backlog may be full.
local function connect(path)
  local node =
    setmetatable({ name = path:match "/([^/]+)%.sock$", pipe = luv.new_pipe(false), text = "" }, Node)

  node.pipe:connect(path, function(err)
    if err == "ECONNREFUSED" then os.remove(path) end
    if err then
      node.full = err == "EAGAIN"
      node.absent = not node.full
      return
    end

    node.process, node.user = peer_process(node.pipe)
    node.pipe:read_start(function(_, part)
      node.text = node.text .. (part or "")
      node.ended = not part
    end)
  end)
  return node
end

--- Returns the kind and payload of the next frame, or nil if the node has exited or `ms` have passed.
---@param ms? integer
---@return string? kind
---@return string? bytes
function Node:read(ms)
  local kind, bytes, rest
  M.wait(function()
    kind, bytes, rest = frames.first(self.text, FRAME_BYTES)
    self.ended = self.ended or kind == false
    return kind or self.ended
  end, ms)
  if not kind then return nil end

  self.text = rest
  return kind, bytes
end

---@param kind string
---@param bytes string
function Node:write(kind, bytes) self.pipe:write(frames.pack(kind, bytes)) end

--- Reads the node's first frame, which identifies it. True if that frame has arrived or the node is gone.
local function has_greeted(node)
  if not node.knows and not node.absent then
    local kind, ids, rest = frames.first(node.text, FRAME_BYTES)
    node.stopping = kind == "b"
    node.lacks_descriptors = kind == "d"
    if ids and kind == "n" then
      node.knows = {}
      node.text = rest
      for id in ids:gmatch "%S+" do
        table.insert(node.knows, id)
      end
      node.name = node.knows[1] or node.name
    end
  end
  return node.knows or node.ended or node.absent
end

-- ---------------------------------------------------------------------------------------------- discovery --

--- True if `wanted` is the node's id or its short name: "a" matches "a@127.0.0.1:4369".
---@param name string
---@param wanted string
function M.is_called(name, wanted) return name == wanted or name:sub(1, #wanted + 1) == wanted .. "@" end

--- True if the cluster of `node` has a member named `wanted`.
---@param node dozor.cli.Running
---@param wanted string
function M.knows(node, wanted)
  for _, id in ipairs(node.knows or {}) do
    if M.is_called(id, wanted) then return true end
  end
  return false
end

--- Returns the paths of a directory's entries, or an empty list if the directory cannot be read.
function M.paths_in(folder)
  local found, names = luv.fs_scandir(folder), {}
  if not found then return names end

  for name in luv.fs_scandir_next, found do
    names[#names + 1] = folder .. "/" .. name
  end
  return names
end

--- Lists the directories that may contain any user's control sockets, including those of services in /run.
local function all_folders()
  local folders = { "/run/dozor" }
  for _, above in ipairs { "/run", "/run/user" } do
    for _, path in ipairs(M.paths_in(above)) do
      folders[#folders + 1] = path .. "/dozor"
    end
  end

  for _, path in ipairs(M.paths_in "/tmp") do
    if path:find "^/tmp/dozor%-" then folders[#folders + 1] = path end
  end
  return folders
end

--- Reads every node's greeting, also if an earlier node in the list is silent.
local function await_greetings(nodes)
  M.wait(function()
    local has_all = true
    for _, node in ipairs(nodes) do
      if not has_greeted(node) and not node.full and M.state_of(node) ~= "stopped" then has_all = false end
    end
    return has_all
  end, M.REPLY_MS)
end

local function find(folders)
  local nodes, paths, seen = {}, {}, {}
  for _, folder in ipairs(folders) do
    for _, path in ipairs(M.paths_in(folder)) do
      if path:find "%.sock$" and not seen[path] then
        seen[path] = true
        table.insert(paths, path)
        table.insert(nodes, connect(path))
      end
    end
  end
  await_greetings(nodes)

  -- A node that has just begun to stop, or is exiting, may close a connection without a greeting. A second
  -- connection shows whether the node is stopping or gone, so that it is not reported as unresponsive.
  for i, node in ipairs(nodes) do
    if node.ended and not node.knows and node.text == "" then
      node.pipe:close()
      nodes[i] = connect(paths[i])
      await_greetings { nodes[i] }
    end
  end

  local here = {}
  for _, node in ipairs(nodes) do
    if node.absent then
      node.pipe:close()
    else
      here[#here + 1] = node
    end
  end
  return here
end

--- Returns XDG_RUNTIME_DIR if somebody has chosen it. A login sets it to a directory in /run/user.
---@return string?
function M.private_directory()
  local directory = os.getenv "XDG_RUNTIME_DIR" or ""
  if directory:find "^/" and not directory:find "^/run/user/%d+/?$" then return directory end
end

--- Lists `folder`, and this user's directories with and without a login, as in core/api/control.c. Another
--- user could pose as a node in a directory that is not private, so such a directory is skipped.
local function own_folders(folder)
  local uid, folders = ffi.C.geteuid(), { folder }
  local fallback = uid == 0 and "/run/dozor" or "/tmp/dozor-" .. uid
  for _, path in ipairs { "/run/user/" .. uid .. "/dozor", fallback } do
    local stat = luv.fs_lstat(path)
    local is_private = stat
      and stat.type == "directory"
      and stat.uid == uid
      and bit.band(stat.mode, OTHERS_MODE) == 0
    if is_private and path ~= folder:gsub("//", "/") then folders[#folders + 1] = path end
  end
  return folders
end

--- Returns this user's nodes, or with a private directory only those in `folder`. For root without one,
--- searches the directories of all users if root has no node, or none whose cluster includes `wanted`.
---@param folder string
---@param wanted? string
---@return dozor.cli.Running[]
function M.find(folder, wanted)
  if M.private_directory() then return find { folder } end

  local own = find(own_folders(folder))
  if ffi.C.geteuid() ~= 0 then return own end
  for _, node in ipairs(own) do
    if not wanted or M.is_called(node.name, wanted) or M.knows(node, wanted) then return own end
  end

  for _, node in ipairs(own) do
    node.pipe:close() -- the wider search connects again
  end

  local folders = all_folders()
  table.insert(folders, 1, folder)
  return find(folders)
end

--- Returns the state of an unresponsive node: "stopping" if the node has reported that, and otherwise the
--- state of its OS process, such as "stopped" or "gone".
---@param node dozor.cli.Running
---@return string
function M.state_of(node)
  if node.stopping then return "stopping" end
  if not node.process then return "not accepting connections" end

  local file = io.open(("/proc/%d/stat"):format(node.process))
  if not file then return "gone" end
  local state = (file:read "*a" or ""):match "^.*%) (%a)"
  file:close()
  return STATES[state] or "in an unknown state"
end

return M
