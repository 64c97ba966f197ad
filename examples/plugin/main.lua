-- main.lua - supervises the C behaviour in words.c. The child counts words, crashes, and restarts with a count of zero.

local dozor = require "dozor"
local main = dozor.self()

dozor.on_event(function(event) dozor.send(main, event) end, { types = { "child_restarted" } })

local sup = dozor.supervisor.start { children = { { id = "words", behavior = "words", name = "words" } } }

dozor.cast("words", "a behaviour in C")
print("words: " .. dozor.call("words", "count"))
dozor.cast("words", 5)
print("restarted: " .. dozor.receive(5000).reason)
print("words: " .. dozor.call("words", "count"))
dozor.supervisor.stop(sup)
