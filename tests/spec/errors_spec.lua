--- errors_spec.lua - error tables, the errors for invalid arguments, and tracebacks.
--- Covers: core/vm/lib/error.c core/vm/state/traceback.c

local dozor = require "dozor"
local core = require "dozor.core"

expect_crashes { "mine", "attempt to index field 'x'" }

local DEST = "a pid, a registered name or { name =, node = }"
local DEST_STRING = "a pid or a registered name"
local NAME = 'a string of 1 to 255 bytes that does not start with "<"'
local TIME = 'milliseconds (a number >= 0) or "infinity"'

--- Returns "FILE:LINE" for the line that is `offset` lines below the caller's line.
local function here(offset)
  local info = debug.getinfo(2, "Sl")
  return info.short_src .. ":" .. info.currentline + (offset or 0)
end

local function quoted(text) return '"' .. text .. '"' end

describe("core.make_error", function()
  it("returns an error like the core's own, with fields and the caller's line", function()
    local where = here(1)
    local err = core.make_error("name_taken", "the name x is taken", { name = "x", [1] = "one" })
    equal(err, { "one", code = "name_taken", message = "the name x is taken", name = "x", where = where })
    equal(tostring(err), where .. ": name_taken: the name x is taken")
    equal("<" .. err .. ">", "<" .. tostring(err) .. ">")
    truthy(getmetatable(err) == getmetatable(raises("noproc", dozor.call, "nobody", 1)))
  end)

  it("lets the fields override the message and the line", function()
    local err = core.make_error("timeout", "late", { message = "later", where = "there:1" })
    equal(err.message, "later")
    equal(tostring(err), "there:1: timeout: later")
  end)

  it("keeps a code that only Lua uses, and does not format the message", function()
    equal(core.make_error("no_such_code", "text").code, "no_such_code")
    equal(core.make_error("timeout", "a %d %s text").message, "a %d %s text")
  end)

  it("needs a code and a message, and ignores fields that are not a table", function()
    for _, args in ipairs { {}, { "timeout" }, { {}, "x" }, { "timeout", {} } } do
      equal(pcall(core.make_error, unpack(args)), false)
    end
    equal(core.make_error("timeout", "x", "no table").message, "x")
  end)
end)

it("an error from another process gains the line of the call and its destination", function()
  local pid = dozor.spawn(server { handle_call = function() error { code = "mine", where = "there:9" } end })
  local where = here(1)
  local err = raises("call_failed", function() dozor.call(pid, 1) end)
  equal({ err.where, err.dest, err.reason.code, err.reason.where }, { where, pid, "mine", "there:9" })
  equal(tostring(err):find(where .. ": call_failed: ", 1, true), 1)
end)

describe("an invalid argument is named, at the caller's line, by", function()
  it("send, cast and call", function()
    for _, fn in ipairs { dozor.send, dozor.cast, dozor.call } do
      rejects("dest", DEST, "12", function() fn(12, 1) end)
      rejects("dest", DEST, "nil", function() fn(nil, 1) end)
      rejects("dest", DEST, "a table", function() fn({ name = "x" }, 1) end)
      rejects("dest", DEST, "a table", function() fn({ name = 1, node = "b@h:1" }, 1) end)
      rejects("dest", DEST_STRING, '""', function() fn("", 1) end)
      rejects("dest", DEST_STRING, '"<pid>"', function() fn("<pid>", 1) end)
      rejects("dest", DEST_STRING, "a string", function() fn(("n"):rep(256), 1) end)
      local err = raises("invalid_node_id", fn, { name = "x", node = "b@h:99999" }, 1)
      truthy(err.message:find "^b@h:99999 is not a valid node id: ", err.message)
    end
    equal(raises("bad_argument", dozor.call, dozor.self(), 1).argument, "dest")
    local err = rejects("timeout_ms", TIME, "-1", function() dozor.call(dozor.self(), 1, -1) end)
    equal(tostring(err), ("%s: bad_argument: timeout_ms must be %s, got -1"):format(err.where, TIME))
    rejects("timeout_ms", TIME, '"soon"', function() dozor.call("x", 1, "soon") end)
    raises("bad_argument", dozor.call, "x", 1, 0 / 0)
  end)

  it("reply", function()
    local expected = "the `from` value of a call"
    rejects("from", expected, '"x"', function() dozor.reply("x", 1) end)
    rejects("from", expected, quoted(dozor.self()), function() dozor.reply(dozor.self(), 1) end)
  end)

  it("spawn", function()
    local function spawn(opts) dozor.spawn("counter", nil, opts) end
    local what = "a behaviour name, a behaviour table or a function"
    rejects("what", what, "5", function() dozor.spawn(5) end)
    rejects("what", what, '""', function() dozor.spawn "" end)
    rejects("what", what, '"@main"', function() dozor.spawn "@main" end)
    rejects("what", what, "no value", function() dozor.spawn() end)
    what = "a behaviour name (tables and functions cannot be sent to another worker)"
    rejects("what", what, "a function", function() dozor.spawn(print, nil, { node = "b@127.0.0.1:4000" }) end)
    equal(raises("bad_argument", dozor.spawn, print, nil, { own_worker = true }).argument, "what")
    equal(raises("bad_argument", dozor.spawn, "counter", 5).argument, "args")

    for _, case in ipairs {
      { "link", 1, "true or false", "1" },
      { "monitor", "yes", "true or false", '"yes"' },
      { "name", 5, "a string", "5" },
      { "mailbox_limit", 0, "a number of messages or { messages =, bytes = }", "0" },
    } do
      local key, value, expected, got = unpack(case)
      rejects("opts." .. key, expected, got, function() dozor.spawn("counter", nil, { [key] = value }) end)
    end
    raises("bad_argument", spawn, { mailbox_limit = { bytes = 0 } })
    raises("bad_argument", spawn, { mailbox_limit = { msgs = 1 } })
    raises("bad_argument", spawn, { timeout_ms = -1 })
    raises("bad_argument", spawn, 5)
    contains(raises("bad_argument", spawn, { tiemout_ms = 1 }).message, "did you mean 'timeout_ms'")
    for _, id in ipairs { "b@h:99999", "@h:7001", "b", "nowhere", 5 } do
      equal(raises("invalid_node_id", spawn, { node = id }).argument, "opts.node")
    end
    raises("noconnection", spawn, { node = "b@[::1]:7001" })
  end)

  it("link, unlink and trap_exit", function()
    for _, fn in ipairs { dozor.link, dozor.unlink } do
      rejects("pid", "a pid", '"a name"', function() fn "a name" end)
      rejects("pid", "a pid", "nil", function() fn(nil) end)
      rejects("pid", "a pid", "12", function() fn(12) end)
    end
    local ref = dozor.monitor(dozor.self())
    rejects("pid", "a pid", quoted(ref), function() dozor.link(ref) end)
    rejects("on", "true or false", "nil", function() dozor.trap_exit(nil) end)
    rejects("on", "true or false", "1", function() dozor.trap_exit(1) end)
  end)

  it("monitor, demonitor, kill and stop", function()
    rejects("dest", DEST, "1", function() dozor.monitor(1) end)
    rejects("dest", DEST, "nil", function() dozor.monitor() end)
    rejects("dest", DEST_STRING, '""', function() dozor.monitor "" end)
    rejects("ref", "a monitor reference", "a table", function() dozor.demonitor {} end)
    rejects("ref", "a monitor reference", quoted(dozor.self()), function() dozor.demonitor(dozor.self()) end)
    rejects("dest", DEST, "1", function() dozor.kill(1) end)
    rejects("dest", DEST, "no value", function() dozor.stop() end)
  end)

  it("register, unregister and whereis", function()
    for _, fn in ipairs { dozor.register, dozor.unregister, dozor.whereis } do
      rejects("name", NAME, '""', function() fn "" end)
      rejects("name", NAME, '"<x"', function() fn "<x" end)
      rejects("name", NAME, "a string", function() fn(("x"):rep(256)) end)
      rejects("name", "a string", "7", function() fn(7) end)
    end
    rejects("name", "a string", "no value", function() dozor.register() end)
    rejects("name", "a string", "no value", function() dozor.unregister() end)
    rejects("name", "a string", "nil", function() dozor.whereis() end)
    rejects("pid", "a pid", '"me"', function() dozor.register("x", "me") end)
    rejects("pid", "a pid", "true", function() dozor.register("x", true) end)
    local remote = "<b@127.0.0.1:4000/5.1.1>"
    rejects("pid", "a pid on this node", quoted(remote), function() dozor.register("x", remote) end)
    rejects("opts.global", NAME, '""', function() core.check_name("", "opts.global") end)
    core.check_name("fine", "opts.name")
  end)

  it("sleep, receive and await", function()
    rejects("ms", TIME, "nil", function() dozor.sleep(nil) end)
    rejects("ms", TIME, "-0.5", function() dozor.sleep(-0.5) end)
    rejects("ms", TIME, '"long"', function() dozor.sleep "long" end)
    equal(raises("bad_argument", dozor.sleep).argument, "ms")
    rejects("timeout_ms", TIME, "true", function() dozor.receive(true) end)
    rejects("timeout_ms", TIME, '"soon"', function() dozor.receive "soon" end)
    rejects("timeout_ms", TIME, '"soon"', function() dozor.receive("soon", print) end)
    rejects("match", "a function or a table of fields", "5", function() dozor.receive(0, 5) end)
    local scalar = "a string, a number, a boolean or a pid"
    rejects("match.body", scalar, "a table", function() dozor.receive(0, { type = "a", body = {} }) end)
    rejects("match.ref", scalar, "a function", function() dozor.receive(0, { ref = print }) end)
    rejects("fn", "a function", "no value", function() dozor.await() end)
    rejects("timeout_ms", TIME, "-1", function() dozor.await(print, -1) end)
  end)

  it("send_interval", function()
    local PERIOD = "milliseconds (a number >= 1)"
    rejects("ms", PERIOD, "0", function() dozor.send_interval(0, 1) end)
    rejects("ms", PERIOD, "nil", function() dozor.send_interval(nil, 1) end)
    rejects("ms", PERIOD, '"5"', function() dozor.send_interval("5", 1) end)
    raises("bad_argument", dozor.send_interval, 0 / 0, 1)
    contains(raises("bad_argument", dozor.send_interval, 5, dozor.self(), 1).message, "send_interval(ms, msg)")
    equal(raises("bad_message", dozor.send_interval, 5, print).path, "message")
  end)

  it("send_after and cancel_timer", function()
    local me = dozor.self()
    rejects("ms", TIME, "-1", function() dozor.send_after(-1, me, 1) end)
    rejects("ms", TIME, "nil", function() dozor.send_after(nil, me, 1) end)
    rejects("ms", TIME, "a table", function() dozor.send_after({}, me, 1) end)
    rejects("dest", DEST, "5", function() dozor.send_after(1, 5, 1) end)
    rejects("dest", DEST, '""', function() dozor.send_after(1, "", 1) end)
    rejects("dest", DEST, "a table", function() dozor.send_after(1, { name = "x" }, 1) end)
    rejects("dest", DEST, "a table", function() dozor.send_after(1, { node = "b@h:1" }, 1) end)
    rejects("timer", "a timer returned by send_after or send_interval", '"x"', function() dozor.cancel_timer "x" end)
    rejects("timer", "a timer returned by send_after or send_interval", "no value", function() dozor.cancel_timer() end)
    equal(raises("bad_message", dozor.send_after, 1, me, print).path, "message")
    expect_no_message()
  end)
end)

describe("a list with a gap", function()
  it("is refused instead of being cut short", function()
    local function route(fields) return dozor.http.routes { ["POST /"] = fields } end
    for name, use in pairs {
      types = function() dozor.on_event(print, { types = { "node_up", nil, "node_down" } }) end,
      labels = function() dozor.metrics.counter("spec_gap", { labels = { "a", nil, "b" } }) end,
      buckets = function() dozor.metrics.histogram("spec_gap", { buckets = { 1, nil, 3 } }) end,
      cookie = function() dozor.http.response { headers = { ["set-cookie"] = { "a=1", nil, "b=2" } } } end,
      protocols = function() route { protocols = { "a", nil, "b" }, handler = print } end,
      required = function() route { body = { required = { "a", nil, "b" } }, handler = print } end,
      operations = function() dozor.http.expose { shop = { "a", nil, "b" } } end,
      created_by = function() dozor.entity({ a = print, b = print }, { created_by = { "a", nil, "b" } }) end,
      redact = function() dozor.workflow { run = print, history = { redact = { "a", nil, "b" } } } end,
    } do
      local message = raises("bad_argument", use).message
      contains(message, name)
      contains(message, "got a list with a gap (nil) at position 2")
    end
  end)

  it("is refused in a durable behaviour, where it would leave a field unsaved or unredacted", function()
    for field, behavior in pairs {
      durable = { durable = { "a", nil, "b" } },
      redact = { durable = true, history = { redact = { "a", nil, "b" } } },
      indexes = { durable = true, indexes = { { "a" }, nil, { "b" } } },
    } do
      behavior.init = function() return {} end
      local ok, err = pcall(dozor.behaviors.register, "spec_gap_" .. field, behavior)
      truthy(not ok, field)
      contains(err.message, field)
    end
  end)
end)

describe("a traceback", function()
  it("shows a function of dozor as a built-in one", function()
    local first, second, third, fourth = here(3), here(4), here(1), here(7)
    package.preload["spec.inner"] = function()
      local text
      local function deepest() text = debug.traceback "why" end
      deepest()
      return text
    end
    local text = require "spec.inner"
    local expected = table.concat({
      "why\nstack traceback:",
      first .. ": in function 'deepest'",
      second .. ": in function <" .. third .. ">",
      "[C]: in function 'require'",
      fourth .. ": in ",
    }, "\n\t")
    equal(text:sub(1, #expected), expected)
  end)

  it("of a deep stack keeps both ends", function()
    local innermost = here(2)
    local function descend(depth)
      if depth == 0 then return (debug.traceback()) end
      return (descend(depth - 1))
    end
    local text, outermost = descend(200), here()
    local _, lines = text:gsub("\n", "")
    truthy(lines > 15 and lines < 25, text)
    contains(text, "\n\t...\n")
    contains(text, innermost .. ": in ")
    contains(text, outermost .. ": in ")
  end)

  it("of a crash has only the line that failed", function()
    local where = here(1)
    local pid = dozor.spawn(server { handle_call = function(msg) return msg.x.y end })
    local err = raises("call_failed", dozor.call, pid, {})
    equal(err.reason.traceback, ("stack traceback:\n\t%s: in function <%s>"):format(where, where))
  end)

  it("can be taken of a coroutine, from a level, or with a table for a message, as in plain Lua", function()
    local defined, suspended = here(1), here(3)
    local co = coroutine.create(function()
      dozor.now()
      coroutine.yield()
    end)
    coroutine.resume(co)
    local text = debug.traceback(co, "in it")
    truthy(text:find "^in it\nstack traceback:\n", text)
    contains(text, ("%s: in function <%s>"):format(suspended, defined))
    equal(debug.traceback("x", 100), "x\nstack traceback:")
    local message = {}
    truthy(debug.traceback(message) == message)
  end)
end)
