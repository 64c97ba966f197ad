-- peers.lua: a loopback cluster with TLS for the multi-node benchmarks. It consists of this node and other OS processes.
local dozor = require "dozor"
local wait = require "support.wait"
local uv = dozor.uv

local M = {}

local here = arg[0]:match("^(.*)/[^/]*$") or "."
local SECRET = "a secret of the benchmarks, 32 bytes"
M.SECRET = SECRET

---Kills this OS process when its standard input is closed, which happens when its parent exits.
function M.end_with_input()
  local input = uv.new_pipe(false)
  input:open(0)
  input:read_start(function(_, data)
    if not data then uv.kill(uv.os_getpid(), "sigkill") end
  end)
end

--- Starts the cluster on this node.
function M.begin()
  M.id = dozor.cluster.start { node_name = "main", host = "127.0.0.1", port = 0, secret = SECRET }
end

---Starts a process of this program; returns { handle, pid, stdin, read() }.
local function run(args)
  local input, output = uv.new_pipe(false), uv.new_pipe(false)
  local child = { input = input }
  child.handle, child.pid = uv.spawn(uv.exepath(), { args = args, stdio = { input, output, 2 } }, function()
    child.ended = true
    child.handle:close()
  end)
  assert(child.handle, "a peer cannot be started")
  local text, line = "", nil
  output:read_start(function(_, data)
    if not data then return output:close() end
    text = text .. data
    line = line or text:match("^([^\n]*)\n")
  end)
  function child.read()
    wait.poll(function() return line or child.ended end, { limit_ms = 60000, pause_ms = 1 })
    return (assert(line, "a peer did not start"))
  end
  return child
end
M.run = run

--- Starts another node, and waits until this node sees it as up. Returns { id, pid, kill(), freeze() }.
function M.start(name)
  local peer = run { "run", "--log-level", "error", here .. "/peer.lua", name, M.id, SECRET }
  local id, os_pid = peer.read():match("^(%S+)%s+(%d+)$")
  peer.id, peer.os_pid = id, tonumber(os_pid)
  wait.wait_until(function()
    local node = dozor.cluster.node(id)
    return node and node.status == "up"
  end, { what = "a peer has joined", pause_ms = 1 })
  function peer.kill()
    uv.kill(peer.os_pid, "sigkill")
  end
  --- If this process exits while the peer is frozen, a guard process resumes the peer, which then sees EOF and exits.
  function peer.freeze()
    local guard
    peer.guard = uv.new_pipe(false)
    guard = uv.spawn("/bin/sh", { args = { "-c", "read _; kill -CONT $1 2>/dev/null", "sh", tostring(peer.os_pid) },
      stdio = { peer.guard, nil, nil } }, function() guard:close() end)
    assert(guard, "no guard")
    uv.kill(peer.os_pid, "sigstop")
  end
  return peer
end

--- Polls until figure() is at least n. The default deadline is 60 s.
local function wait_figure(figure, n, what, deadline_ms)
  local began = dozor.now()
  while true do
    local now = figure()
    if now >= n then return end
    local waited = dozor.now() - began
    if waited > (deadline_ms or 60000) then
      error(("after %.0f s %d of %d children %s"):format(waited / 1000, now, n, what), 3)
    end
    dozor.sleep(1)
  end
end

---Waits until n children of the supervisor have a process.
function M.wait_active(sup, n, deadline_ms)
  wait_figure(function() return dozor.supervisor.count_children(sup).active end, n, "have a process", deadline_ms)
end

---Waits until n children of the supervisor have been restarted elsewhere because their node was lost.
function M.wait_moved(sup, n, deadline_ms)
  wait_figure(function() return dozor.supervisor.stats(sup).node_failure_restarts end, n, "were placed anew", deadline_ms)
end

--- Subscribes to node losses. The returned function waits for a loss, and returns the bench.now() time of its notification.
function M.watch_losses()
  local bench, me = require "bench", dozor.self()
  dozor.cluster.on_node_down(function() dozor.send(me, { lost_at = bench.now() }) end)
  return function(timeout_ms)
    local msg = dozor.receive(timeout_ms or 60000, function(m) return type(m) == "table" and m.lost_at end)
    return msg and msg.lost_at
  end
end

--- Sorts `samples` in place. For an even count, returns the lower of the two middle values.
function M.median(samples)
  table.sort(samples)
  return samples[math.max(1, math.ceil(#samples / 2))]
end

return M
