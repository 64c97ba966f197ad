--- collectors.lua - returns the spec of what runs on a site's edge node, and nowhere else.

local MACHINES = { "press", "lathe", "oven" }

return function(site)
  local disk_watch = { command = { "bin/disk_watch.sh", "/", "90" }, log_level = "warn" }
  return {
    name = "collectors-" .. site,
    children = {
      { id = "collector", behavior = "collector", args = { site, MACHINES } },
      { id = "disk", behavior = "program", args = { disk_watch } },
    },
  }
end
