--- main.lua - starts @NAME@. Run: dozor run main.lua

local dozor = require "dozor"

dozor.supervisor.start "site"
print "@NAME@ is open: curl 'localhost:8080/news?visitor=Ann'"
