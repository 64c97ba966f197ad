--- main.lua - with PHASE=fill, saves values with pids wherever dozor saves a digest. With PHASE=check, repeats every request.

local dozor = require "dozor"
local equal = require("expect").equal
local wait_until = require("support.wait").wait_until

local is_check = os.getenv "PHASE" == "check"

dozor.supervisor.start_shared { name = "desks", child_template = { behavior = "desk" } }
dozor.supervisor.start_shared { name = "jobs", child_template = { behavior = "job" } }

--- Returns `value` in the first phase, and that same value in the second.
local function remembered(name, value)
  local file = assert(io.open(name, is_check and "r" or "w"))
  if is_check then value = file:read "*a" else file:write(value) end
  file:close()
  return value
end

local live, dead = remembered("pid", dozor.self()), {}
for i = 1, 12 do
  dead[i] = ("<gone@127.0.0.1:1/%d.5.1>"):format(1000 + i)
end

for id, pids in pairs { live = { live }, dead = { dead[1] }, mixed = { dead[1], live }, many = { live, unpack(dead) } } do
  local job, desk, till = dozor.ref("jobs", id, "infinity"), dozor.ref("desks", id, "infinity"), dozor.ref("desks", "till of " .. id, "infinity")
  local options = { id = "key", timeout_ms = 60000 }

  equal(job:start { pids = pids }, true)
  local reply = dozor.call(desk, { keep = pids }, options)
  equal(reply, remembered(id, reply))
  dozor.enqueue(desk, { note = pids }, options)
  for _, send in ipairs { dozor.call, dozor.enqueue } do
    equal(select(2, pcall(send, desk, { note = { pids } }, options)).code, "id_conflict")
  end

  if is_check then
    job:go()
    equal(job:result(), "done")
    wait_until(function() return desk:get().has_settled end)
  else
    job:await()
    desk:arm()
  end

  wait_until(function() return till:get().notes > 0 and desk:get().notes > 0 end)
  equal({ desk:get(), till:get().notes }, { { total = 120, notes = 1, has_settled = is_check }, 1 })
end

dozor.shutdown()
