--- uv_spec.lua - luv on a worker's loop: which process a callback runs as, and what closes with a process.

local dozor = require "dozor"
local uv = dozor.uv

describe("luv", function()
  it("is one module under three names, without the functions that control the loop", function()
    truthy(require "luv" == uv and require "dozor.uv" == uv)
    for _, name in ipairs { "run", "stop", "walk", "loop_close", "loop_configure" } do
      raises("bad_argument", uv[name])
    end
    truthy(uv.hrtime() > 0)
    equal(uv.fs_stat("/").type, "directory")
  end)

  it("reports its errors as it does outside dozor", function()
    local stat, message = uv.fs_stat "/nowhere at all"
    equal(stat, nil)
    contains(message, "ENOENT")
    contains(select(2, pcall(uv.fs_stat)), "bad argument")
    local timer = uv.new_timer()
    equal(pcall(timer.start, timer, "x"), false)
    timer:close()
  end)
end)

describe("a callback", function()
  it("runs as the process that passed it, and may not wait", function()
    local idle = uv.new_idle()
    idle:start(function()
      idle:close()
      dozor.send(dozor.self(), { dozor.self(), select(2, pcall(dozor.sleep, 1)).code })
    end)
    equal(expect_message(), { dozor.self(), "cannot_wait" })
  end)

  it("can end an await", function()
    local err, stat = dozor.await(function(done) uv.fs_stat("/", done) end, 5000)
    equal({ err, stat.type }, { nil, "directory" })
  end)
end)

it("handles close with the process that created them", function()
  local timers = {}
  local pid = dozor.spawn(server {
    init = function()
      for i = 1, 5 do
        timers[i] = uv.new_timer()
        timers[i]:start(1e6, 0, function() end)
      end
      timers[5]:close()
    end,
  })
  local mine = uv.new_timer()
  for i = 1, 4 do
    equal(timers[i]:is_closing(), false)
  end
  dozor.kill(pid)
  for i = 1, 4 do
    equal(timers[i]:is_closing(), true)
  end
  equal(mine:is_closing(), false)
  mine:close()
end)
