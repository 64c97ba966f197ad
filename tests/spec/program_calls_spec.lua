--- program_calls_spec.lua - programs with protocol = "jsonrpc". program_answers_spec.lua has the kinds of line.

local dozor = require "dozor"

local program = dozor.behaviors.get "program"

--- Runs `body` for each call. It has the call's `line` and `id`, and the number `n` of lines so far.
--- It splits the line, because the shell takes quadratic time to cut a long prefix from it.
local LOOP = [[
answer() { echo "{\"jsonrpc\":\"2.0\",\"id\":$id,\"result\":$1}"; }
find_id() {
  local IFS='{,}' -
  set -f
  for field in $line; do
    case $field in '"id":'*) id=${field#*:}; return 0;; esac
  done
  return 1
}
n=0
while read -r line; do
  n=$((n + 1))
  if find_id; then %s; fi
done]]

local function worker(body, options)
  options = options or {}
  options.command, options.protocol, options.log_level = LOOP:format(body), "jsonrpc", false
  return options
end

local function start(options) return dozor.spawn("program", { options }, { monitor = true }) end

local function down(ref) return expect_message(function(msg) return type(msg) == "table" and msg.ref == ref end).reason end

--- Calls from another process, which sends { result = } or { error = } back.
local function ask(pid, method, params)
  local me = dozor.self()
  dozor.spawn(function()
    local ok, result = pcall(program.call, pid, method, params, "infinity")
    dozor.send(me, ok and { result = result } or { error = result })
  end)
end

local function next_with(key) return expect_message(function(msg) return type(msg) == "table" and msg[key] end)[key] end

--- Returns the path of a file that does not exist yet, and a shell command that waits for it.
local function gate()
  local path = os.tmpname()
  os.remove(path)
  return path, ("until [ -e %s ]; do sleep 0.01; done; rm %s"):format(path, path)
end

local function open(path) assert(io.open(path, "w")):close() end

describe("a call to a program", function()
  it("gets its own answer, after a cast, a late answer and stray lines", function()
    local path, wait = gate()
    local pid, ref = start(worker(('[ $n = 2 ] && { %s; }; echo 42; echo "$line"; answer $n'):format(wait)))
    dozor.cast(pid, { method = "count" })
    raises("timeout", program.call, pid, "count", nil, 10)
    open(path)
    equal(program.call(pid, "count"), 3)

    dozor.stop(pid)
    equal(down(ref), "normal")
  end)

  it("is one line, even for a reader that knows the line separators of Unicode", function()
    local text = "a\u{85}b\u{2028}c\u{2029}\u{2028}é"
    local pid = start(worker [[answer "$(printf %s "$line" | od -An -v -tu1 | xargs | tr ' ' , | sed 's/.*/[&]/')"]])
    local line = string.char(unpack(program.call(pid, "show", { text })))
    dozor.stop(pid)

    contains(line, [["a\u0085b\u2028c\u2029\u2028é"]])
    equal(dozor.json.decode(line).params, { text })
    equal(dozor.json.encode(text), '"' .. text .. '"')
  end)

  it("has an id that another caller cannot guess", function()
    local ids = {}
    for i = 1, 3 do
      local pid = start(worker "answer $id")
      ids[i] = program.call(pid, "id")
      dozor.stop(pid)
    end
    truthy(ids[1] ~= ids[2] or ids[2] ~= ids[3])
  end)

  it("may be answered out of order", function()
    local pid = start(worker "if [ $n = 1 ]; then first=$id; else answer 2; id=$first; answer 1; fi")
    ask(pid, "first")
    ask(pid, "second")
    equal({ next_with "result", next_with "result" }, { 2, 1 })
    dozor.stop(pid)
  end)

  it("raises the program's error, and an unusable answer fails only its own call", function()
    local refuse = [[echo "{\"jsonrpc\":\"2.0\",\"id\":$id,\"error\":{\"code\":-1,\"message\":\"no\",\"data\":[7]}}"]]
    local pid = start(worker(("case $n in 1) %s;; 2) answer NaN;; *) answer $n;; esac"):format(refuse)))
    local err = raises("error", program.call, pid, "count")
    equal({ err.message, err.rpc_code, err.data }, { "no", -1, { 7 } })
    contains(raises("bad_message", program.call, pid, "count").message, "cannot be decoded")
    equal(program.call(pid, "count"), 3)
    dozor.stop(pid)
  end)

  it("is refused if it is no request, or is not JSON", function()
    local pid = start(worker "answer $n")
    equal(raises("bad_argument", dozor.call, pid, "count").argument, "msg")
    equal(raises("bad_argument", program.call, pid, "count", "tea").argument, "msg.params")
    raises("bad_argument", program.call, pid, "count", { "\255" })
    equal(program.call(pid, "count"), 1)
    dozor.stop(pid)
  end)

  it("passes a line that is longer than a pipe, in both directions", function()
    local text = ("tea "):rep(100000)
    local pid = start { command = { "sed", "-u", 's/"method":"echo"/"was":"echo"/; s/"params"/"result"/' }, protocol = "jsonrpc" }
    for _ = 1, 2 do equal(program.call(pid, "echo", { text }, "infinity"), { text }) end
    dozor.stop(pid)
  end)

  it("is refused while the program has 16 MiB to read", function()
    local pid, params = start { command = { "sleep", "1000" }, protocol = "jsonrpc" }, { ("x"):rep(2 ^ 20) }
    for _ = 1, 17 do dozor.cast(pid, { method = "note", params = params }) end
    raises("overloaded", program.call, pid, "count", nil, "infinity")
    dozor.kill(pid)
  end)

  it("follows a loop of casts, all of which reach a program that keeps reading", function()
    local script = [[/"count"/ { id = $0; sub(/.*"id":/, "", id); printf "{\"jsonrpc\":\"2.0\",\"id\":%d,\"result\":%d}\n", id, NR - 1; exit }]]
    local pid, ref = start { command = { "sh", "-c", 'sleep 0.3; head -n 401 | awk "$0"', script }, protocol = "jsonrpc" }
    for _ = 1, 400 do dozor.cast(pid, { method = "note", params = { ("x"):rep(100000) } }) end
    equal(program.call(pid, "count", nil, "infinity"), 400)
    down(ref)
  end)

  it("fails with the program's exit, whose reason does not quote a torn answer", function()
    local pid, ref = start(worker [[printf '{"jsonrpc":"2.0","id":%s,"result":"secret' $id; exit 3]])
    equal(raises("call_failed", program.call, pid, "count").reason.message, "sh exited with code 3")
    down(ref)
  end)

  it("gets an answer that lacks only its newline when the program exits", function()
    local pid, ref = start(worker 'printf %s "$(answer 7)"; exit 0')
    equal(program.call(pid, "count"), 7)
    equal(down(ref), "normal")
  end)

  for stream, command in pairs { input = "exec <&-; echo closed >&2", output = "exec >&-; echo closed >&2" } do
    it("fails if the program has closed its standard " .. stream, function()
      local pid, ref = start { command = command .. "; sleep 1000", protocol = "jsonrpc", ready = { line = "closed" } }
      ask(pid, "count")
      equal(down(ref), { code = "closed", message = "sh has closed its standard " .. stream })
      truthy(next_with "error")
    end)
  end
end)

describe("a program with a protocol", function()
  it("finishes its open call when it stops, and then reads the end of its input", function()
    local begun, proceed, wait = gate(), gate()
    local options = worker(("touch %s; %s; answer 7"):format(begun, wait))
    options.command = ("trap '' TERM; %s; rm %s"):format(options.command, begun)
    local pid, ref = start(options)
    ask(pid, "count")
    wait_until(function() return dozor.uv.fs_stat(begun) end)

    dozor.spawn(dozor.stop, { pid, "normal", "infinity" })
    wait_until(function() return not pcall(program.status, pid) end)
    open(proceed)
    equal({ next_with "result", down(ref) }, { 7, "normal" })
    equal(dozor.uv.fs_stat(begun), nil)
  end)

  it("gets its signal if it ignores the end of its input", function()
    local pid, ref = start { command = { "sleep", "1000" }, protocol = "jsonrpc" }
    dozor.stop(pid, "normal", 8000)
    equal(down(ref), "normal")
  end)

  it("fails its start if it refuses ready.call", function()
    local refuse = [[echo "{\"jsonrpc\":\"2.0\",\"id\":$id,\"error\":{\"message\":\"no model\"}}"]]
    contains(tostring(raises("init_failed", start, worker(refuse, { ready = { call = { method = "ping" } } }))), "no model")
  end)

  it("has a pool's start_timeout_ms to answer ready.call", function()
    local options = worker("sleep 1000", { ready = { call = { method = "ping" } } })
    local pool = { behavior = "program", args = { options }, size = 1, start_timeout_ms = 20 }
    contains(tostring(raises("init_failed", dozor.spawn, "pool", { pool }, { timeout_ms = "infinity" })), "within 20 ms")
  end)

  it("fails alive.call when it answers nothing", function()
    local _, ref = start(worker(":", { alive = { call = { method = "ping" }, interval_ms = 10, timeout_ms = 20 } }))
    equal(down(ref).code, "liveness_probe_failed")
  end)

  it("passes alive.call while it answers other calls", function()
    local alive = { call = { method = "ping" }, interval_ms = 1, timeout_ms = 400, failures = 5 }
    local pid = start(worker("case $line in *ping*) pings=$((pings + 1));; *) answer ${pings:-0};; esac", { alive = alive }))
    wait_until(function() return program.call(pid, "count") > alive.failures + 1 end)
    dozor.stop(pid)
  end)

  it("names the option that is wrong", function()
    local function wrong(options)
      options.command = "sleep 1000"
      return raises("init_failed", start, options).reason.argument
    end
    equal(wrong { protocol = "lines" }, "protocol")
    equal(wrong { alive = { call = { method = "ping" } } }, "protocol")
    equal(wrong { protocol = "jsonrpc", stop_command = "true" }, "protocol")
    equal(wrong { protocol = "jsonrpc", ready = { exit = 0 } }, "protocol")
    equal(wrong { protocol = "jsonrpc", ready = { call = "ping" } }, "ready.call")
    equal(wrong { protocol = "jsonrpc", alive = { call = {} } }, "alive.call.method")
  end)
end)

it("a program without a protocol handles no request", function()
  local pid = start { command = { "sleep", "1000" } }
  raises("unhandled_call", program.call, pid, "count")
  dozor.stop(pid)
end)

describe("a pool of programs", function()
  local function start_pool(options) return dozor.spawn("pool", { { behavior = "program", args = { options }, size = 1 } }) end
  local LARGE = ("x"):rep(2 ^ 20) -- exceeds the pipe

  for name, params in pairs { ["a short call"] = { "x" }, ["a call that exceeds the pipe"] = { LARGE } } do
    it(("passes on %s that an exiting program has not read"):format(name), function()
      local path, wait = gate()
      local pid = start_pool(worker(("answer $$; %s; exit"):format(wait)))
      local first = program.call(pid, "pid")
      wait_until(function() return dozor.pool.stats(pid).free == 1 end)
      ask(pid, "pid", params)
      wait_until(function() return dozor.pool.stats(pid).free == 0 end)
      open(path)

      truthy(next_with "result" ~= first, "another program")
      dozor.kill(pid)
    end)

    it(("does not repeat %s of which a program has read a part"):format(name), function()
      local bytes = #params[1] > 1 and 100000 or 1
      local pid = start_pool(worker(("answer $$; dd bs=1 count=%d >/dev/null 2>&1; exit 3"):format(bytes)))
      program.call(pid, "pid")
      equal(raises("call_failed", program.call, pid, "pid", params, "infinity").reason.exit_code, 3)
      dozor.kill(pid)
    end)
  end

  it("fails the calls of a program that has never answered, with its reason", function()
    local pid = start_pool { command = "sleep 0.05; exit 3", protocol = "jsonrpc", log_level = false }
    equal(raises("call_failed", program.call, pid, "pid", nil, "infinity").reason.exit_code, 3)
    dozor.kill(pid)
  end)
end)

describe("the successor of a program without a probe", function()
  local renewal = require "dozor.pool.renewal"
  local LONGER_THAN_TRIAL = "sleep 0.7"

  local is_held, has_started = false, false

  dozor.behaviors.register("extends_program", {
    init = function(options)
      wait_until(function() return not is_held end)
      local state = program.init(options)
      has_started = true
      return state
    end,
    handle_call = function(msg, state, from) return program.handle_call({ method = assert(msg.method) }, state, from) end,
    handle_info = program.handle_info,
    terminate = program.terminate,
  })

  dozor.behaviors.register("starts_program", {
    init = function(options) return { pid = dozor.spawn("program", { options }, { link = true }) } end,
    handle_call = function(msg, state) return dozor.call(state.pid, msg, "infinity") end,
    terminate = function(_, state) dozor.stop(state.pid) end,
  })

  --- Starts a pool whose program runs a file, and answers with the `version` that the file sets. Returns the pool, a function that
  --- rewrites the file, and one that ends the pool.
  local function start_pool(behavior)
    local path = os.tmpname()
    local function edit(text)
      local file = assert(io.open(path, "w"))
      file:write(text)
      file:close()
    end
    edit "version=1"

    local options = worker "answer $version"
    options.command = (". %s; %s"):format(path, options.command)
    local pool = dozor.spawn("pool", { { behavior = behavior, args = { options }, size = 1, start_timeout_ms = "infinity" } })
    equal(program.call(pool, "version", nil, "infinity"), 1)

    return pool, edit, function()
      dozor.stop(pool, nil, "infinity")
      os.remove(path)
    end
  end

  for _, behavior in ipairs { "program", "extends_program", "starts_program" } do
    it(("is refused if it fails after a slow start, and accepted otherwise, as %s"):format(behavior), function()
      local pool, edit, finish = start_pool(behavior)
      edit(LONGER_THAN_TRIAL .. "; exit 3")
      equal(raises("init_failed", renewal.request, pool).replaced, 0)
      equal(program.call(pool, "version", nil, "infinity"), 1)

      edit "version=2"
      equal(renewal.request(pool), 1)
      equal(program.call(pool, "version", nil, "infinity"), 2)
      finish()
    end)
  end

  it("may be one of several that a wrapper starts", function()
    local options = worker "answer 1"
    local pid = dozor.spawn {
      init = function() return { program.init(options), program.init(options) } end,
      handle_call = function(_, state) return #state end,
    }
    equal(dozor.call(pid, "count"), 2)
    dozor.kill(pid)
  end)

  for _, stage in ipairs { "is being spawned", "is loading" } do
    it(("is ended if the command is interrupted while it %s"):format(stage), function()
      local pool, edit, finish = start_pool "extends_program"
      edit "exec sleep 3600"
      is_held, has_started = stage == "is being spawned", false

      local command = dozor.spawn(renewal.request, { pool })
      wait_until(function() return dozor.pool.stats(pool).size == 2 and (is_held or has_started) end)
      dozor.kill(command)
      wait_until(function() return not dozor.alive(command) end)
      equal(dozor.pool.stats(pool).queued, 0) -- the pool has now seen the interruption
      is_held = false

      wait_until(function() return dozor.pool.stats(pool).size == 1 end)
      equal(program.call(pool, "version", nil, "infinity"), 1)
      finish()
    end)
  end
end)
