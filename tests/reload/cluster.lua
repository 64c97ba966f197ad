--- cluster.lua - two real nodes that run a project of model.lua from one folder, with an SQLite store.

local dozor = require "dozor"
local files = require "files"
local model = require "model"
local ports = require "support.ports"
local wait = require "support.wait"
local uv = dozor.uv

local NODES = { "a", "b" }
local PORT_OFFSETS = { web = 1, probe = 3 } -- plus the node's index; see the config in files.lua
local LIMIT_MS = 120000

local Cluster = {}
Cluster.__index = Cluster

--- Opens an HTTP connection. Returns its functions `request(route, ...)` and `close()`. Unlike dozor.http.request,
--- it never reconnects or repeats a request, which would hide a failure.
function Cluster:connect(node_index, server)
  local socket, port = uv.new_tcp(), self.port + PORT_OFFSETS[server] + node_index
  local connect_error = dozor.await(function(done) socket:connect("127.0.0.1", port, done) end)

  local function request(...)
    assert(not connect_error, connect_error)
    local json, response = dozor.json.encode { ... }, ""
    socket:write(("POST / HTTP/1.1\r\nhost: test\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%s"):format(#json, json))
    local ok, body = pcall(dozor.await, function(done)
      socket:read_start(function(_, data)
        response = response .. (data or "")
        local head, rest = response:match "^(.-)\r\n\r\n(.*)"
        if not data or head and #rest == tonumber(head:lower():match "content%-length: (%d+)") then
          socket:read_stop()
          done(data and rest or "the connection was closed")
        end
      end)
    end, wait.limit_ms(LIMIT_MS))
    assert(ok and response:find "^HTTP/1.1 200", ("the request %s to %s has failed: %s"):format(json, NODES[node_index], body))
    return dozor.json.decode(body)[1]
  end
  return { request = request, close = function() socket:close() end }
end

--- Calls a route through a new connection.
function Cluster:request(node_index, server, ...)
  local connection = self:connect(node_index, server)
  local ok, result = pcall(connection.request, ...)
  connection.close()
  return ok and result or error(result, 0)
end

--- Replaces the files with those of this project.
function Cluster:write(project)
  -- `observe` asks for every root that was ever listed, to find those that should have stopped.
  for _, root in ipairs(project.roots) do self.root_names[root.name] = true end

  local old = self.files
  self.files = files.render(project)
  for path in pairs(old) do
    if not self.files[path] then assert(os.remove(self.folder .. "/project/" .. path)) end
  end
  for path, text in pairs(self.files) do
    local file = assert(io.open(self.folder .. "/incomplete", "w"))
    assert(file:write(text))
    assert(file:close())
    assert(os.rename(self.folder .. "/incomplete", self.folder .. "/project/" .. path))
  end
end

--- Runs dozor, with its output in NAME.out and NAME.log. The kernel kills it if the test ends. Returns its pid, and a function that
--- waits for its exit code.
function Cluster:spawn(name, arguments)
  local script = ('exec env XDG_RUNTIME_DIR="$1" FIRST_PORT=%d setpriv --pdeathsig KILL "$0" %s >../%s.out 2>>../%s.log')
    :format(self.port, arguments, name, name)
  local handle, pid, exit_code
  handle, pid = assert(uv.spawn("sh", { args = { "-c", script, uv.exepath(), self.folder }, cwd = self.folder .. "/project" },
    function(code, signal)
      handle:close()
      exit_code = signal == 0 and code or 128 + signal
    end))
  return pid, function() return wait.wait_until(function() return exit_code end, { what = name .. " has exited", limit_ms = LIMIT_MS }) end
end

--- Returns the plan and the exit code of `dozor reload`, through a random node.
function Cluster:reload(options)
  local _, wait_for_exit = self:spawn("reload", ("reload --json --node %s %s"):format(model.pick(NODES), options))
  local exit_code = wait_for_exit()
  local file = assert(io.open(self.folder .. "/reload.out"))
  local text = file:read "*a"
  file:close()
  return text ~= "" and dozor.json.decode(text) or {}, exit_code
end

--- Returns all that the cluster answers, by question, and the pids of its children, by path. The cluster should be running `project`.
function Cluster:observe(project)
  local behaviors, answers, pids = { "till" }, {}, nil
  for _, worker in ipairs(project.workers) do table.insert(behaviors, worker.name) end
  local roots = { "rooms", "desks", "sites", "tills" }
  for name in pairs(self.root_names) do table.insert(roots, name) end

  for i, node in ipairs(NODES) do
    local view = self:request(i, "probe", "view", roots, behaviors)
    for path in pairs(model.paths(project)) do assert(view.pids[path], path .. " is missing on " .. node) end
    self.kept_alive[i] = self.kept_alive[i] or self:connect(i, "web")
    view.answers["a kept-alive connection"] = self.kept_alive[i].request "stamp"
    view.answers["a new connection"] = self:request(i, "web", "stamp")
    for id = 1, 4 do view.answers["accounts/" .. id] = self:request(i, "web", "visit", tostring(id)) end
    for question, answer in pairs(view.answers) do answers[question .. ", through " .. node] = answer end
    pids = view.pids
  end
  return answers, pids
end

--- Starts a cluster in a new folder, and waits until all children run. Returns it, and the results of `observe`.
function Cluster.start(folder, project)
  local self = setmetatable({ folder = folder, port = ports.free(6), files = {}, root_names = {}, nodes = {}, kept_alive = {} }, Cluster)
  for _, path in ipairs { "", "/project", "/project/behaviors", "/project/lib", "/project/data" } do
    assert(uv.fs_mkdir(folder .. path, tonumber("700", 8)))
  end
  self:write(project)
  for i, node in ipairs(NODES) do
    local pid, wait_for_exit = self:spawn(node, "up --node " .. node .. " cluster.lua")
    self.nodes[i] = { pid = pid, wait_for_exit = wait_for_exit }
  end

  local ok, result, pids
  wait.wait_until(function()
    ok, result, pids = pcall(function()
      self:request(2, "probe", "populate")
      return self:observe(project)
    end)
    return ok
  end, { what = function() return "the cluster runs: " .. tostring(result) end, limit_ms = LIMIT_MS, pause_ms = 50 })
  return self, result, pids
end

--- Stops the nodes gracefully, so that a build with ASan reports its leaks.
function Cluster:stop()
  for _, connection in ipairs(self.kept_alive) do connection.close() end
  for _, node in ipairs(self.nodes) do uv.kill(node.pid, "sigterm") end
  for i, node in ipairs(self.nodes) do
    local exit_code = node.wait_for_exit()
    assert(exit_code == 0, ("node %s of %s has exited with %d"):format(NODES[i], self.folder, exit_code))
  end
end

return Cluster
