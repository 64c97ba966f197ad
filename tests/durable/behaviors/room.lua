--- A durable child that keeps a count, and reports the node on which it runs.
local dozor = require "dozor"

local M = { durable = { "n", "rang_on" } }

function M.init(id) return { id = id, n = 0 } end

local function answer_polls(room)
  for _, from in ipairs(room.polls or {}) do dozor.reply(from, "news") end
  room.polls = nil
end

function M.handle_call(message, room, from)
  if message.defer then -- defer the reply for this many milliseconds, or until a call posts news
    if message.defer == true then
      room.polls = room.polls or {}
      table.insert(room.polls, from)
    else
      dozor.send_after(message.defer, dozor.self(), { from = from })
    end
    return dozor.NOREPLY
  end
  if message.post then answer_polls(room) end
  if message.sleep then dozor.sleep(message.sleep) end
  if message.ask then dozor.call(message.ask, {}) end
  if message.tell then
    for _ = 1, message.times do dozor.cast(message.tell, message.news) end
  end
  room.heir = message.heir or room.heir
  if message.alarm then dozor.set_alarm("ring", message.alarm) end
  room.n = room.n + (message.add or 0)
  return { n = room.n, node = dozor.node(), rang_on = room.rang_on, token = dozor.fencing_token() }
end

function M.handle_cast(message, room)
  if type(message) == "table" then return M.handle_call(message, room) and nil end
  room.n = room.n * 10 + message
end

function M.handle_info(message, room)
  if message.from then return dozor.reply(message.from, "late") end
  room.rang_on = dozor.node()
end

function M.terminate(_, room)
  if not room.heir then return end
  dozor.cast(room.heir, 1)
  dozor.call(room.heir, { add = 5 })
end

return M
