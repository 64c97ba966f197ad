--- probe.lua - an HTTP handler in every generated project, which reports what its node sees. No edit changes it.

local dozor = require "dozor"
local supervisor = dozor.supervisor

local HOUR_MS = 3600000
local routes = {}

local function walk(view, path, sup)
  local stats, ids = supervisor.stats(sup), {}
  for i, child in ipairs(supervisor.children(sup)) do
    local child_path, spec = path .. "/" .. child.id, child.spec
    assert(child.status == "running", child_path .. " is " .. child.status)
    local answer = spec.supervisor and walk(view, child_path, child.pid) or dozor.call(child.pid, "stamp", HOUR_MS)
    local node = spec.node_selector and child.node_id:match "^%a+" or "any node"
    view.answers[child_path] = ("%s on %s: %s"):format(spec.restart, node, answer)
    view.pids[child_path], ids[i] = tostring(child.pid), child.id
  end
  return ("%s, %s restarts: %s"):format(stats.strategy, stats.max_restarts, table.concat(ids, " "))
end

function routes.view(roots, behaviors)
  local view = { answers = {}, pids = {} }
  for _, name in ipairs(roots) do view.answers[name] = supervisor.is_running(name) and walk(view, name, name) or nil end

  -- A new worker has loaded nothing yet, so it shows what the snapshot contains.
  for _, name in ipairs(behaviors) do
    for _, option in ipairs { "spread", "own_worker" } do
      local pid = dozor.spawn(name, { 0 }, { [option] = true, timeout_ms = HOUR_MS })
      view.answers[("a new %s with %s"):format(name, option)] = dozor.call(pid, "stamp", HOUR_MS)
      dozor.stop(pid)
    end
  end
  return view
end

function routes.populate()
  for _, id in ipairs { "1", "2", "3" } do
    supervisor.ensure_child("rooms", id, {})
    supervisor.ensure_child("desks", id, {})
  end
  return true
end

return {
  init = function() return {} end,
  handle_call = function(request)
    local ok, result = pcall(routes[request.json[1]], unpack(request.json, 2))
    return ok and { result } or dozor.http.response { status = 500, body = tostring(result) }
  end,
}
