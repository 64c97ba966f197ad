--- visitor.lua - a client's connection. Its WebSocket joins the room's group, and forwards the broadcasts.

local dozor = require "dozor"
local M = {}

local ROOMS = { tea = true, coffee = true } -- each room has a record, so clients may not invent rooms

local function say(room, text) dozor.ref("rooms", room):say(text) end

local function lines_of(room) return dozor.ref("rooms", room):history() end

function M.init(connection) return { pid = connection.pid } end

M.handle_call = dozor.http.routes {
  ["GET /:room"] = function(request)
    if ROOMS[request.params.room] then return lines_of(request.params.room) end
  end,
  ["POST /:room"] = function(request)
    if not ROOMS[request.params.room] then return nil end
    say(request.params.room, request.body)
    return lines_of(request.params.room)
  end,
  ["GET /live/:room"] = function(request, visitor)
    if not ROOMS[request.params.room] then return nil end
    visitor.room = request.params.room
    dozor.groups.join(visitor.room)
    return dozor.http.response { status = 101 }
  end,
  message = function(text, visitor) say(visitor.room, text) end,
}

function M.handle_info(line, visitor) dozor.cast(visitor.pid, line) end

return M
