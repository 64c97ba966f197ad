--- crowd.lua - 2,000 members speak at once through one announcer, and none loses a line.
--- Run: dozor run --worker-memory-mb 48 examples/chat/crowd.lua

local dozor = require "dozor"

local MEMBERS = 2000
local main = dozor.self()

dozor.behaviors.register("announcer", {
  init = function(group) return group end,
  handle_cast = function(line, group) dozor.groups.send(group, line) end,
})

dozor.behaviors.register("member", {
  init = function(announcer)
    dozor.groups.join "hall"
    return { announcer = announcer, heard = 0 }
  end,
  handle_cast = function(line, member) dozor.cast(member.announcer, line) end,
  handle_info = function(_, member)
    member.heard = member.heard + 1
    if member.heard == MEMBERS then dozor.send(main, "heard all") end
  end,
})

local announcer = dozor.spawn("announcer", { "hall" })
for _ = 1, MEMBERS do dozor.spawn("member", { announcer }) end

for _, pid in ipairs(dozor.groups.members "hall") do dozor.cast(pid, "hello") end
for _ = 1, MEMBERS do assert(dozor.receive(30000) == "heard all") end
print "every member has every line"
dozor.shutdown(0)
