--- starting_test.lua - what `dozor status` says while nodes are starting.

local command = require "support.command"
local dozor = require "dozor"
local test = require "dozor.test"

local function status(...)
  local exit_code, output = command("status", ...)
  return { exit_code, output:match "^%a+" }
end

test("the status is starting, with exit code 1, only while no node has started", function()
  dozor.set_ready(false, "warming up")
  test.equal(status(), { 1, "starting" })

  local other = test.start_node()
  test.eventually(function() return status()[2] == "healthy" end)
  test.equal(status(), { 0, "healthy" })
  test.equal(status("--node=" .. other), { 0, "healthy" })
  test.equal(status("--node=" .. dozor.node()), { 1, "starting" })

  dozor.set_ready(true)
  test.equal(status("--node=" .. dozor.node()), { 0, "healthy" })
end)
