--- A durable child for start_shared_spec.lua and address_spec.lua. It is a file, so that it runs on any worker.
local dozor = require "dozor"

local M = { durable = { "n", "rings" } }

function M.init(id, label)
  if id == "broken" then error "out of order" end
  if id == "with-alarm" then dozor.set_alarm("yearly", 365 * 86400000) end
  return { id = id, label = label, n = 0, rings = {} }
end

local calls = {}

function calls.add(s, n)
  s.n = s.n + n
  return s.n
end

function calls.add_silently(s, n) s.n = s.n + n end

function calls.state(s) return s end

function calls.sleep(_, ms) dozor.sleep(ms) end

function calls.spawn_helper() return dozor.spawn(function() dozor.receive() end, {}, { link = true }) end

function calls.raise() error "bad request" end

function calls.refuse(s, n, from)
  s.n = s.n + n
  dozor.reply_error(from, { code = "declined", message = "no", n = s.n })
  return dozor.NOREPLY
end

function calls.fail_with(s, err, from)
  s.n = s.n + 1
  return dozor.reply_error(from, err)
end

function calls.reply_early(s, n, from)
  s.n = s.n + n
  dozor.reply(from, s.n)
  return dozor.NOREPLY
end

function calls.defer(s, _, from)
  s.n, s.deferred = s.n + 1, from
  return dozor.NOREPLY
end

function calls.finish(s)
  dozor.reply(s.deferred, "late")
  return true
end

function calls.block(s, tell)
  s.n = s.n + 1
  dozor.send(tell, dozor.self())
  dozor.receive()
  return s.n
end

function calls.alarm(_, alarm)
  dozor.set_alarm(alarm[1], alarm[2])
  if alarm.then_raise then error "after set_alarm" end
  return true
end

function calls.cancel(_, name) return dozor.cancel_alarm(name) end

function calls.unique_id() return dozor.unique_id() end

function calls.token() return dozor.fencing_token() end

function calls.forward(s, to)
  s.n = s.n + 1
  dozor.cast(to, { "add", 1 })
  return dozor.call(to, { "add", 0 })
end

function M.handle_call(message, s, from) return calls[message[1]](s, message[2], from) end

function M.handle_cast(message, s)
  if message[1] == "exit" then dozor.exit(message[2]) end
  calls[message[1]](s, message[2])
end

function M.handle_info(message, s)
  if message.type ~= "alarm" then return M.handle_cast(message, s) end
  local watcher = dozor.whereis "watcher"
  if message.name == "fails" and watcher then
    dozor.call(watcher, "trying")
    error "the alarm fails"
  end
  s.rings[#s.rings + 1] = message.name
  if message.name == "twice" and #s.rings == 1 then dozor.set_alarm("twice", 1) end
  if watcher then dozor.send(watcher, message.name) end
end

return M
