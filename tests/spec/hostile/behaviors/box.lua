--- box.lua - saves a client's value. Its alarm and its durable messages fail with the client's text in their errors.

local dozor = require "dozor"

local M = { durable = true }

local function fail(value) error("cannot use " .. tostring(type(value) == "table" and value.text or value)) end

function M.init() return { kind = "box" } end

function M.handle_call(msg, box)
  if msg == "get" then return box.value or false end
  if msg == "alarm" then
    dozor.set_alarm("use", 0)
  elseif msg.crash then
    fail(msg.crash)
  else
    box.value = msg.put
  end
  return true
end

function M.handle_cast(value) fail(value) end

function M.handle_info(_, box) fail(box.value) end

return M
