--- watcher.lua - turns the events of its node into alerts. All surviving watchers report a lost node under
--- the same id, so the store keeps only one message.

local dozor = require "dozor"

local function alert(text, id)
  dozor.enqueue(dozor.address("alerts", "pager"), text, { id = id, timeout_ms = "infinity" })
end

local function on_event(event)
  if event.type == "node_down" and event.reason ~= "goodbye" then -- "goodbye" is a graceful stop
    alert(event.node_id .. " is lost", ("%s/%d"):format(event.node_id, event.incarnation))
  elseif event.type == "child_restarted" and event.supervisor_id == "checks" and not event.cause then
    alert(event.child_id .. " has restarted: " .. event.reason)
  end
end

return {
  init = function()
    dozor.on_event(on_event, { types = { "node_down", "child_restarted" } })
    return {}
  end,
}
