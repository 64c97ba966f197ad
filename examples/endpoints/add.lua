--- add.lua - adds 300 checks. Run: dozor shell < add.lua

local dozor = require "dozor"

for n = 1, 300 do
  local id = (n <= 200 and "eu-" or "us-") .. n
  dozor.supervisor.ensure_child("checks", id, { "http://127.0.0.1:8080/" .. n })
end
