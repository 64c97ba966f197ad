--- code_spec.lua - a node's sources of Lua files, and how runtime/release/code.lua replaces them.
--- Covers: core/vm/state/snapshot.c core/vm/lib/snapshot.c

local code = require "dozor.runtime.release.code"
local dozor = require "dozor"
local outdated = require "dozor.inspect.outdated"
local snapshots = require "dozor.runtime.release.snapshot"
local sources = require "dozor.runtime.release.sources"
local uv = require "luv"

local S = dozor.supervisor

expect_crashes { "failed to load" }

local count = 0

--- Defines a test with a project of its own in the working directory. A node never forgets a file, so `$` in a name or a
--- source stands for a prefix that no other test has.
local function in_project(name, fn)
  it(name, function()
    count = count + 1
    local prefix, directory, path = "p" .. count .. "_", assert(uv.fs_mkdtemp "code-XXXXXX"), package.path
    local p, written, pids = { directory = directory }, {}, {}
    function p.name(text) return (text:gsub("%$", prefix)) end
    function p.file(module) return ("%s/%s%s.lua"):format(directory, prefix, module) end

    function p.write(module, source)
      local file = assert(io.open(p.file(module), "w"))
      file:write(p.name(source))
      file:close()
      written[p.file(module)] = true
    end

    --- Writes a behaviour that replies with `reply`, and registers it the first time.
    function p.behavior(module, top, reply, fields)
      local is_new = not written[p.file(module)]
      local form = "%s\nreturn { init = function() return {} end, handle_call = function() return %s end, %s }"
      p.write(module, form:format(top, reply, fields or ""))
      if is_new then dozor.behaviors.register(prefix .. module, prefix .. module) end
    end

    --- Starts a process on a worker that no other process of the test uses.
    function p.spawn(module)
      table.insert(pids, dozor.spawn(prefix .. module, {}, { own_worker = true }))
      return pids[#pids]
    end

    function p.ask_new(module) return dozor.call(p.spawn(module), 1) end

    package.path = directory .. "/?.lua;" .. path
    local ok, err = xpcall(fn, debug.traceback, p)
    package.path = path
    for _, pid in ipairs(pids) do pcall(dozor.stop, pid) end
    for file in pairs(written) do os.remove(file) end
    uv.fs_rmdir(directory)
    code.take(code.read()) -- or the deleted modules would be a change in the next test
    code.settle()
    if not ok then error(err, 0) end
  end)
end

local function take()
  local reading = code.read()
  equal({ reading.report.errors, reading.report.obstacles }, { {}, {} })
  code.take(reading)
  return reading
end

local function outdated_pids(p, reading)
  local pids = {}
  for _, entry in ipairs(outdated.list(reading)) do
    if entry.behavior:find(p.name "^$") then pids[entry.pid] = entry.keeps or entry.file end
  end
  return pids
end

--- A behaviour "till" that replies with the price of the module "prices".
local function till(p)
  p.write("prices", "return { price = 100 }")
  p.behavior("till", "local prices = require '$prices'", "prices.price")
end

describe("a module", function()
  in_project("still affects a file that an undone reload had removed", function(p)
    till(p)
    equal(p.ask_new "till", 100)
    assert(os.rename(p.file "till", p.file "away"))
    p.write("prices", "return { price = 250 }")
    code.undo(take())
    code.settle()

    assert(os.rename(p.file "away", p.file "till"))
    equal(code.read().report.behaviors[p.name "$till"], sources.file_of(p.file "prices"))
  end)

  in_project("has one source on all workers, even if its file changes or is deleted", function(p)
    till(p)
    p.write("prices", "return { price = 250 }")
    equal(p.ask_new "till", 100)
    os.remove(p.file "prices")
    equal(p.ask_new "till", 100)
  end)

  in_project("with a syntax error is read again by the next require", function(p)
    p.write("typo", "return {")
    contains(select(2, pcall(require, p.name "$typo")), p.name "error loading module '$typo' from file")
    p.write("typo", "return 7")
    equal(require(p.name "$typo"), 7)
  end)

  in_project("reads and sets the global variables", function(p)
    p.write("globals", "$seen = type(print)")
    require(p.name "$globals")
    equal(rawget(_G, p.name "$seen"), "function")
  end)

  in_project("has the global table as its environment, as far as getfenv can tell", function(p)
    p.write("class", "return function(name) rawset(getfenv(2), name, 7) end")
    p.write("things", "require '$class' '$Thing'")
    require(p.name "$things")
    equal(rawget(_G, p.name "$Thing"), 7)
  end)
end)

describe("a snapshot", function()
  in_project("has a folder's files under any spelling of their paths, even after an edit", function(p)
    local snapshot = snapshots.open()
    p.write("a", "return 1")
    p.write("empty", "")
    snapshot:add_folders { p.directory }
    p.write("a", "return 2")
    for _, prefix in ipairs { "", "./", uv.fs_realpath "." .. "//" } do equal(snapshot:read(prefix .. p.file "a"), "return 1") end
    equal(snapshot:get(p.file "empty"), "")
  end)

  in_project("leaves out hidden folders, and ends in a loop of links", function(p)
    local snapshot = snapshots.open()
    p.write("a", "return 1")
    for _, link in ipairs { "/.hidden", "/x", "/y" } do assert(uv.fs_symlink(".", p.directory .. link)) end
    snapshot:add_folders { p.directory }
    for _, link in ipairs { "/.hidden", "/x", "/y" } do os.remove(p.directory .. link) end
    equal({ snapshot:get(p.directory .. p.name "/y/$a.lua"), snapshot:get(p.directory .. p.name "/.hidden/$a.lua") }, { "return 1" })
  end)

  in_project("counts only Lua files and folders towards its limit, and warns at that", function(p)
    local function fill(extension, action)
      for i = 1, 5001 do action(("%s/%d.%s"):format(p.directory, i, extension)) end
    end
    local function create(path) assert(io.open(path, "w")):close() end
    p.write("a", "return 1")
    fill("png", create)
    local added, no_warning = snapshots.open():add_folders { p.directory }
    fill("png", os.remove)
    fill("lua", create)
    local _, warning = snapshots.open():add_folders { p.directory }
    fill("lua", os.remove)

    equal({ added, no_warning }, { { p.file "a" } })
    contains(warning, "its snapshot ends in " .. p.directory)
  end)

  in_project("is freed once its release has been replaced and settled", function(p)
    local function is_kept(id)
      for _ = 1, 4 do collectgarbage() end -- weak tables and finalizers each take a cycle
      return snapshots.open(id).id == id
    end
    till(p)
    p.write("prices", "return { price = 200 }")
    take()
    code.settle()
    equal(dozor.behaviors.get(p.name "$till").handle_call(), 200)

    local id = sources.snapshot().id
    p.write("prices", "return { price = 250 }")
    take()
    equal(is_kept(id), true)
    code.settle()
    equal(is_kept(id), false)
  end)
end)

describe("reading", function()
  in_project("finds nothing in an unchanged project", function(p)
    till(p)
    local report = code.read().report
    equal({ report.changed, report.modules, report.behaviors, report.errors }, { {}, {}, {}, {} })
    truthy(report.digests[p.file "prices"])
  end)

  in_project("follows a require that found its module loaded, one in a handler, and behaviors.get", function(p)
    till(p)
    p.write("tax", "return require '$prices'")
    p.behavior("lazy", "", "require('$tax').price")
    p.behavior("heir", "require('dozor').behaviors.get '$till'", "1")
    p.behavior("other", "", "1")
    equal(p.ask_new "lazy", 100)

    p.write("prices", "return { price = 250 }")
    local report, file = code.read().report, p.file "prices"
    equal(report.changed, { file })
    equal(report.behaviors, { [p.name "$till"] = file, [p.name "$lazy"] = file, [p.name "$heir"] = file })
    equal(report.modules[2], { name = p.name "$tax", file = p.file "tax", reason = file })
  end)

  in_project("follows a require after module(..., package.seeall)", function(p)
    p.write("tax", "return 21")
    p.write("prices", "module(..., package.seeall) price = 100 + require '$tax'")
    p.behavior("till", "local prices = require '$prices'", "prices.price")
    p.write("tax", "return 22")
    equal(take().report.behaviors, { [p.name "$till"] = p.file "tax" })
    equal(p.ask_new "till", 122)
  end)

  in_project("changes nothing, but evaluates with the new code", function(p)
    till(p)
    p.write("prices", "return { price = require '$fresh' }")
    p.write("fresh", "return 250")
    local reading = code.read()
    equal(code.evaluate(reading, dozor.behaviors.get, p.name "$till").handle_call(), 250)
    equal({ dozor.behaviors.get(p.name "$till").handle_call(), p.ask_new "till" }, { 100, 100 })
    equal(package.loaded[p.name "$fresh"], nil)
  end)

  in_project("keeps a module that puts itself into package.loaded private", function(p)
    p.write("prices", "package.loaded[...] = { price = 100 }")
    p.behavior("till", "local prices = require '$prices'", "prices.price")
    p.write("prices", "package.loaded[...] = { price = 250 }")
    equal(code.evaluate(code.read(), dozor.behaviors.get, p.name "$till").handle_call(), 250)
    equal(require(p.name "$prices").price, 100)
  end)

  in_project("leaves no new global behind, and neither does an undo", function(p)
    till(p)
    p.write("prices", "$ADMIN = true return {}")
    local reading = code.read()
    equal(rawget(_G, p.name "$ADMIN"), nil)
    code.take(reading)
    require(p.name "$prices")
    code.undo(reading)
    equal(rawget(_G, p.name "$ADMIN"), nil)
  end)

  --- Requires the module "counter", and calls `interrupt` while the module is loading for the first time. The module counts
  --- its loads in a global.
  local function require_counter(p, interrupt)
    package.loaded[p.name "$hooks"] = { interrupt }
    return require(p.name "$counter")
  end
  local COUNTER = "local hook = table.remove(package.loaded.$hooks) if hook then hook() end $LOADS = ($LOADS or 0) + 1 return {}"

  in_project("restores a module that was loading again when the undo came", function(p)
    p.write("counter", COUNTER)
    local old = require_counter(p)
    p.write("counter", COUNTER .. " -- edited")
    local reading = take()

    truthy(require_counter(p, function() code.undo(reading) end) == old)
    equal(rawget(_G, p.name "$LOADS"), 1)
  end)

  in_project("restores no globals of a module whose load the reload interrupted", function(p)
    p.write("counter", COUNTER)
    local reading
    require_counter(p, function()
      p.write("counter", COUNTER .. " -- edited")
      reading = take()
    end)
    code.undo(reading)

    require_counter(p)
    equal(rawget(_G, p.name "$LOADS"), 1)
  end)

  in_project("restores another module's global that an interrupted load has replaced", function(p)
    p.write("base", "$LOADS = 10")
    p.write("counter", "require '$base' " .. COUNTER)
    local reading
    require_counter(p, function()
      p.write("base", "$LOADS = 20")
      reading = take()
    end)
    equal(rawget(_G, p.name "$LOADS"), 21)
    code.undo(reading)

    require_counter(p)
    equal(rawget(_G, p.name "$LOADS"), 11)
  end)

  in_project("finds the errors of a newly required module", function(p)
    till(p)
    p.behavior("till", "require '$fresh'", "1")
    contains(code.read().report.errors[1], p.name "module '$fresh' not found")
    p.write("fresh", "error 'no licence'")
    contains(code.read().report.errors[1], p.file "fresh" .. ":1: no licence")
  end)

  in_project("reports os.exit as an error of the file", function(p)
    till(p)
    p.write("prices", "os.exit(3)")
    contains(code.read().report.errors[1], p.file "prices" .. ":1: calls os.exit(3)")
  end)

  in_project("reports a deleted module only while it is still required", function(p)
    till(p)
    os.remove(p.file "prices")
    equal(code.read().report.errors, { p.name "behaviour '$till' failed to load: cannot read " .. p.file "prices" })
    p.behavior("till", "", "1")
    equal(code.read().report.errors, {})
  end)

  in_project("does not run a module that only a script requires", function(p)
    p.write("setup", "return 1")
    require(p.name "$setup")
    p.write("setup", "error 'has run'")
    equal(code.read().report.errors, {})
    p.write("setup", "return {")
    contains(code.read().report.errors[1], p.file "setup" .. ":1:")
  end)

  for effect, why in pairs {
    ["require('ffi').cdef 'struct $point { int x; };'"] = "declares FFI types",
    ["require('dozor').selectors.register('$near', print)"] = "registers the selector",
    ["require('dozor').behaviors.register('$inner', { init = print })"] = "registers the behaviour",
    ["require('dozor').register '$owner'"] = "registers the name",
    ["rawset(package.preload, '$bundled', function() end)"] = "adds to package.preload",
    ["table.insert(package.loaders, function() end)"] = "installs a searcher",
  } do
    in_project("refuses an edit to a file, or to its modules, if it " .. why, function(p)
      p.write("base", "return 1")
      p.write("once", "require '$base'; return " .. effect)
      p.behavior("user", "require '$once'", "1")
      p.write("once", "return 2")
      p.write("base", "return 2")
      local obstacles = code.read().report.obstacles
      equal({ #obstacles, obstacles[1].subject, obstacles[2].subject }, { 2, p.file "base", p.file "once" })
      contains(obstacles[1].message, "is required by code that " .. why)
      contains(obstacles[2].message, "has changed, but " .. why)
    end)
  end

  in_project("refuses an edit to a module that a function in package.preload has required", function(p)
    p.write("prices", "return 100")
    rawset(package.preload, p.name "$cost", function() return require(p.name "$prices") end)
    equal(require(p.name "$cost"), 100)
    p.write("prices", "return 250")
    contains(code.read().report.obstacles[1].message, "is loaded by a function in package.preload")
  end)

  in_project("forgets the modules that an earlier check has bundled", function(p)
    local bundle = "rawset(package.preload, '$cost', function() return %s end) return require '$cost'"
    p.behavior("till", "", "1")
    p.write("bundle", bundle:format "{}")
    p.behavior("till", "local cost = require '$bundle' + 0", "cost")
    contains(code.read().report.errors[1], "arithmetic")
    p.write("bundle", bundle:format(250))
    equal(code.read().report.errors, {})
  end)

  in_project("refuses an edit to a file that a searcher has read, even for a handler", function(p)
    local function searcher(name)
      if name == p.name "$compiled" then return function() return dofile(p.file "other_language") end end
    end
    p.write("other_language", "return 100")
    table.insert(package.loaders, searcher)
    p.behavior("till", "", "require '$compiled'")
    local price = dozor.behaviors.get(p.name "$till").handle_call()
    table.remove(package.loaders)

    p.write("other_language", "return 250")
    local obstacles = code.read().report.obstacles
    p.write("other_language", "return 100")
    equal({ price, #obstacles, obstacles[1].subject }, { 100, 1, p.file "other_language" })
    contains(obstacles[1].message, "has changed, but is loaded by a searcher")
  end)

  in_project("accepts a file that declares only FFI functions", function(p)
    p.behavior("native", "local ffi = require 'ffi'; ffi.cdef 'int abs(int);'", "ffi.C.abs(-1)")
    p.behavior("native", "local ffi = require 'ffi'; ffi.cdef 'int abs(int);'", "ffi.C.abs(-2)")
    take()
    equal(p.ask_new "native", 2)
  end)

  in_project("refuses a module that every_worker has run", function(p)
    p.write("setup", "return 1")
    dozor.every_worker(p.name "$setup")
    p.write("setup", "return 2")
    contains(code.read().report.obstacles[1].message, "is run by dozor.every_worker")
  end)

  in_project("lets new code declare FFI types, however often it is read", function(p)
    till(p)
    p.write("point", "local ffi = require 'ffi'; ffi.cdef 'struct $point { int x; };'; return ffi.metatype('struct $point', {})")
    p.behavior("till", "local point = require '$point'", "point(3).x")
    code.read()
    take()
    equal({ dozor.behaviors.get(p.name "$till").handle_call(), p.ask_new "till" }, { 3, 3 })
  end)

  in_project("says that new code needs a restart if it uses its metatype while it loads", function(p)
    till(p)
    p.write("point", [[local ffi = require 'ffi'; ffi.cdef 'struct $point { int x; };'
      return ffi.metatype('struct $point', { __index = { unit = 1 } })().unit]])
    p.behavior("till", "require '$point'", "1")
    contains(code.read().report.errors[1], p.name "'$point' needs a restart of the node")
  end)

  in_project("accepts a changed module outside the project, on which the nodes need not agree", function(p)
    p.write("rock", "return 1")
    package.path = uv.fs_realpath(p.directory):gsub("^/", "//") .. "/?.lua"
    require(p.name "$rock")
    p.write("rock", "return 2")
    local report = take().report
    equal({ #report.changed, require(p.name "$rock"), report.digests[report.changed[1]] }, { 1, 2 })
  end)

  in_project("reports a raised version", function(p)
    p.behavior("saved", "", "1", "durable = true")
    p.behavior("saved", "", "1", "durable = true, version = 2, upgrade = function(state) return state end")
    equal(code.read().report.versions, { { behavior = p.name "$saved", old = 1, new = 2 } })
  end)
end)

describe("taking", function()
  in_project("gives new processes the new code, while running ones keep their modules", function(p)
    till(p)
    p.behavior("lazy", "", "require('$prices').price")
    local old = dozor.spawn(p.name "$lazy")
    equal(dozor.call(old, 1), 100)
    p.write("prices", "return { price = 250 }")
    take()
    equal({ p.ask_new "till", p.ask_new "lazy", require(p.name "$prices").price }, { 250, 250, 250 })
    equal(dozor.call(old, 1), 100)
    dozor.stop(old)
  end)

  in_project("uses the sources that were read, and forgets a require that is gone", function(p)
    till(p)
    p.behavior("till", "local fresh = require '$fresh'", "fresh")
    p.write("fresh", "return 1")
    local reading = code.read()
    p.write("fresh", "return 2")
    code.take(reading)
    equal(p.ask_new "till", 1)

    p.write("fresh", "return 1")
    p.write("prices", "return { price = 250 }")
    equal(code.read().report.behaviors, {})
  end)

  in_project("finds a module that has moved to another place of package.path", function(p)
    till(p)
    package.path = p.directory .. "/?_moved.lua;" .. package.path
    os.remove(p.file "prices")
    p.write("prices_moved", "return { price = 250 }")
    take()
    equal({ p.ask_new "till", code.read().report.changed }, { 250, {} })
  end)

  in_project("is undone without running the old modules again", function(p)
    till(p)
    local prices = require(p.name "$prices")
    prices.price = 101
    p.write("prices", "return { price = 250 }")
    local reading = take()
    equal(dozor.behaviors.get(p.name "$till").handle_call(), 250)

    code.undo(reading)
    truthy(require(p.name "$prices") == prices)
    equal({ dozor.behaviors.get(p.name "$till").handle_call(), p.ask_new "till" }, { 101, 100 })
    equal(code.read().report.changed, { p.file "prices" })
  end)

  in_project("keeps a module's table a behaviour that any worker can run", function(p)
    p.write("worker", "return { init = function() return {} end, handle_call = function() return 1 end }")
    p.write("tree", "return { children = { { id = 'a', behavior = require '$worker' } } }")
    dozor.behaviors.register(p.name "$tree", p.name "$tree")
    p.write("worker", "return { init = function() return {} end, handle_call = function() return 2 end }")
    local reading = code.read()
    local spec = code.evaluate(reading, dozor.behaviors.get, p.name "$tree")
    equal(require("dozor.runtime.behaviors").name_of(spec.children[1].behavior), p.name "$worker")
    code.take(reading)
    equal(p.ask_new "worker", 2)
  end)

  in_project("frees the old modules even if a library's hook refers to its predecessor", function(p)
    p.write("hook", "local previous = debug.getregistry().$hook; debug.getregistry().$hook = function() return previous end")
    p.write("large", "return {}")
    require(p.name "$hook")
    local weak = setmetatable({ require(p.name "$large") }, { __mode = "v" })
    p.write("large", "return { 2 }")
    take()
    code.settle()
    require(p.name "$hook")
    collectgarbage()
    equal(weak[1], nil)
    truthy(debug.getregistry()[p.name "$hook"]())
  end)

  in_project("frees the old modules when it is settled", function(p)
    p.write("alone", "return {}")
    local weak = setmetatable({ require(p.name "$alone") }, { __mode = "v" })
    p.write("alone", "return { 2 }")
    take()
    collectgarbage()
    truthy(weak[1])
    code.settle()
    collectgarbage()
    equal(weak[1], nil)
  end)
end)

describe("a reload gives what a fresh start would", function()
  local function here(p) return dozor.behaviors.get(p.name "$till").handle_call() end

  for what, list in pairs { ["another module"] = "require '$rules'", ["a global table"] = "$Rules" } do
    in_project("if a module adds to " .. what, function(p)
      local fee = "$Rules = $Rules or {}; table.insert(%s, %d)"
      p.write("rules", "return {}")
      p.write("fee", fee:format(list, 100))
      p.behavior("till", "require '$fee'", ("table.concat(%s, '+')"):format(list))
      p.write("fee", fee:format(list, 120))
      code.read()
      equal(here(p), "100")
      take()
      equal(here(p), "120")
    end)
  end

  in_project("if a behaviour drops the require of such a module", function(p)
    p.write("rules", "return {}")
    p.write("fee", "table.insert(require '$rules', 100)")
    p.behavior("till", "require '$fee'", "#require '$rules'")
    p.behavior("till", "", "#require '$rules'")
    take()
    equal(here(p), 0)
  end)

  in_project("if an optional module appears, even after an undo", function(p)
    p.behavior("till", "local has_fee = pcall(require, '$fee')", "has_fee")
    p.write("fee", "return 1")
    code.undo(take())
    equal(here(p), false)
    take()
    equal(here(p), true)
  end)

  in_project("if a behaviour has read data while it loaded, and spares the others", function(p)
    till(p)
    p.write("data", "return 1")
    p.behavior("runs", ("require '$prices'; local n = dofile %q"):format(p.file "data"), "n")
    p.behavior("reads", ("local line = io.lines(%q)()"):format(p.file "data"), "line")
    p.write("data", "return 2")
    equal({ p.ask_new "runs", p.ask_new "reads" }, { 1, "return 1" })
    equal(take().report.behaviors, { [p.name "$runs"] = p.file "data", [p.name "$reads"] = p.file "data" })
    equal({ p.ask_new "runs", p.ask_new "reads" }, { 2, "return 2" })
  end)

  in_project("if its data comes back in an undo, also on a worker that loads it only then", function(p)
    p.write("data", "100")
    p.write("prices", ("local file = io.open(%q); local text = file:read '*a'; file:close(); return text"):format(p.file "data"))
    p.behavior("till", "local price = require '$prices'", "price")
    p.write("data", "250")
    local reading = take()
    equal(p.ask_new "till", "250")
    code.undo(reading)
    os.remove(p.file "data")
    equal(p.ask_new "till", "100")
  end)

  in_project("if data appears that it has missed, and an undo hides that again", function(p)
    p.write("prices", ("local file = io.open(%q); return file and file:read '*n' or 100"):format(p.file "data"))
    p.behavior("till", "local price = require '$prices'", "price")
    equal(p.ask_new "till", 100)
    p.write("data", "250")
    equal(p.ask_new "till", 100)
    local reading = take()
    equal(p.ask_new "till", 250)
    code.undo(reading)
    equal(p.ask_new "till", 100)
  end)

  in_project("and reads back the files that it creates while it loads", function(p)
    local source = [[
      local written, made = %q, %q
      local file = io.open(written, "w"); file:write(%d); file:close()
      if not io.open(made) then
        file = io.open(made .. ".new", "w"); file:write(1); file:close()
        os.rename(made .. ".new", made)
      end
      return io.lines(written)() + io.lines(made)()]]
    local written, made = p.directory .. "/written", p.directory .. "/made"
    p.write("prices", source:format(written, made, 100))
    p.behavior("till", "local price = require '$prices'", "price")
    equal({ p.ask_new "till", p.ask_new "till" }, { 101, 101 })
    p.write("prices", source:format(written, made, 250))
    take()
    equal(p.ask_new "till", 251)
    os.remove(written)
    os.remove(made)
  end)

  in_project("and an undo restores a module, even if its new code cannot load twice", function(p)
    p.write("prices", "return 100")
    p.behavior("till", "require '$prices'", "require '$prices'")
    equal(require(p.name "$prices"), 100)
    p.write("prices", "rawset(package.preload, '$vat', function() end) return 250")
    local reading = take()
    equal(require(p.name "$prices"), 250)
    code.undo(reading)
    equal(require(p.name "$prices"), 100)
  end)

  in_project("if a spec's function has read data", function(p)
    p.write("data", "one_for_one")
    p.write("tree", ("return function() return { strategy = io.lines(%q)(), children = {} } end"):format(p.file "data"))
    dozor.behaviors.register(p.name "$tree", p.name "$tree")
    S.stop(S.start(p.name "$tree"))
    equal(code.read().report.specs, {})
    p.write("data", "one_for_all")
    equal(code.read().report.specs, { p.name "$tree" })
  end)

  in_project("if a behaviour adds or moves the require of a module that changes another", function(p)
    local function reloads_modules(requires)
      p.behavior("till", requires, "1")
      return take().report.modules[1] ~= nil
    end
    p.write("hooks", "return {}")
    p.write("leaf", "return {}")
    p.write("tax", "table.insert(require '$hooks', 'tax')")
    p.write("fee", "table.insert(require '$hooks', 'fee')")
    p.behavior("till", "require '$tax'", "1")
    equal(reloads_modules "require '$tax'; require '$leaf'", false)
    equal(reloads_modules "require '$tax'; require '$leaf'; require '$fee'", true)
    equal(reloads_modules "require '$fee'; require '$leaf'; require '$tax'", true)
    equal(reloads_modules "require '$fee'; require '$leaf'; require '$tax' -- edited", false)

    p.write("first", "return {}")
    equal(reloads_modules "require '$first'; require '$fee'; require '$leaf'; require '$tax'", false)
  end)

  in_project("after an undo, which leaves the order of the requires as it was", function(p)
    p.write("hooks", "return {}")
    p.write("tax", "table.insert(require '$hooks', 'tax')")
    p.write("leaf", "return {}")
    p.behavior("till", "require '$tax'", "1")
    for _, requires in ipairs { "require '$tax' -- edited", "require '$leaf'; require '$tax'" } do
      p.behavior("till", requires, "1")
      code.undo(take())
      code.settle()
      p.behavior("till", "require '$tax'; require '$leaf'", "2")
      equal(code.read().report.modules, {})
    end
  end)

  in_project("beside a module that stays loaded, with its globals", function(p)
    p.write("point", "require('ffi').cdef 'struct $point { int x; };'; $UNIT = 1")
    p.write("prices", "return 100 + $UNIT")
    p.behavior("till", "require '$point'; local price = require '$prices'", "price")
    p.write("prices", "return 250 + $UNIT")
    equal(#take().report.modules, 1)
    equal(here(p), 251)
  end)
end)

describe("a module that overwrites what it shares with its old version", function()
  for what, source in pairs {
    ["a global function"] = "function $price() return %d end return { price = function() return $price() end }",
    ["a global table"] = "$Prices = $Prices or {} function $Prices.price() return %d end return $Prices",
    ["the table of module()"] = "module(...) function price() return %d end",
    ["another module"] = "local base = require '$base' function base.price() return %d end return base",
  } do
    in_project("leaves " .. what .. " alone in a reading, and restores it in an undo", function(p)
      local function price() return dozor.behaviors.get(p.name "$till").handle_call() end
      p.write("base", "return {}")
      p.write("prices", source:format(100))
      p.behavior("till", "local prices = require '$prices'", "prices.price()")
      p.write("prices", source:format(250))
      local reading = code.read()
      equal({ price(), code.evaluate(reading, price), price() }, { 100, 250, 100 })

      code.take(reading)
      equal(price(), 250)
      code.undo(reading)
      equal(price(), 100)
    end)
  end
end)

describe("a process of an undone release", function()
  --- Starts "till" on this worker with new code, and undoes that code.
  local function start_and_undo(p, prices, reply)
    p.write("prices", prices)
    p.behavior("till", "local prices = require '$prices'", reply)
    local reading = take()
    local options = { worker = dozor.info(dozor.self()).worker }
    local pid = require("dozor.runtime.spawn").start(p.name "$till", {}, options, 5000)
    code.undo(reading)
    return pid
  end

  in_project("keeps its globals, which its files share and the restored code does not see", function(p)
    till(p)
    p.write("late", "return function() return $PRICE end")
    local prices = "$PRICE = 250 return { raise = function() $PRICE = $PRICE + 1 return $PRICE end }"
    local pid = start_and_undo(p, prices, "{ prices.raise(), $PRICE, require '$late' () }")
    equal(dozor.call(pid, 1), { 251, 251, 251 })
    equal(rawget(_G, p.name "$PRICE"), nil)

    code.settle()
    equal(dozor.call(pid, 1), { 252, 252, 252 })
    dozor.stop(pid)
  end)

  in_project("still has `_G` as its environment, and sees what it writes there", function(p)
    till(p)
    local prices = "$N = 1 return function() _G.$N = $N + 1 return { $N, getfenv(1) == _G } end"
    local pid = start_and_undo(p, prices, "prices()")
    equal(dozor.call(pid, 1), { 2, true })
    dozor.stop(pid)
  end)

  in_project("keeps its additions to the standard libraries, whose methods end with the undo", function(p)
    till(p)
    local reply = "('a'):$twice() .. rawget(math, 'floor')(math.$tau)" -- `pairs` needs raw fields too
    local pid = start_and_undo(p, "function string.$twice(s) return s .. s end math.$tau = 6.3", reply)
    equal(dozor.call(pid, 1), "aa6")
    equal({ string[p.name "$twice"], math[p.name "$tau"] }, {})
    dozor.stop(pid)

    code.settle()
    equal(("a")[p.name "$twice"], nil)
  end)
end)

describe("outdated processes", function()
  in_project("are the old ones after a take, and the new ones after an undo", function(p)
    till(p)
    local name, file = p.name "$till", p.file "prices"
    local sup = S.start { children = { { id = "a", behavior = name }, { id = "job", behavior = name, restart = "temporary" } } }
    local old = { [S.child(sup, "a").pid] = file, [S.child(sup, "job").pid] = "temporary", [p.spawn "till"] = "unsupervised" }
    p.write("prices", "return { price = 250 }")
    local reading = code.read()
    equal({ outdated_pids(p), outdated_pids(p, reading) }, { {}, old })

    code.take(reading)
    local new = p.spawn "till"
    equal({ outdated_pids(p), outdated_pids(p, code.read()), outdated.behaviors() }, { old, old, { name } })
    S.restart_child(sup, "a")
    equal(outdated.behaviors(), {})

    code.undo(reading)
    equal(outdated_pids(p), { [new] = "unsupervised", [S.child(sup, "a").pid] = file })
    S.stop(sup)
  end)

  in_project("count as the child that has spawned them with a link, but not as one that is merely linked", function(p)
    till(p)
    local name, loose = p.name "$till", p.spawn "till"
    local pool = { id = "pool", behavior = "pool", args = { { behavior = name, size = 2, own_worker = true } } }
    local friend = { init = function() dozor.link(loose) return {} end, terminate = function() dozor.unlink(loose) end }
    local sup = S.start { children = { pool, { id = "friend", behavior = friend } } }
    p.write("prices", "return { price = 250 }")
    take()
    equal(outdated_pids(p), { [S.child(sup, "pool").pid] = p.file "prices", [loose] = "unsupervised" })
    equal(outdated.behaviors(), { name })
    S.restart_child(sup, "pool")
    equal({ outdated_pids(p), outdated.behaviors() }, { { [loose] = "unsupervised" }, {} })
    S.stop(sup)
  end)

  in_project("are reported even if one child is among many temporary ones", function(p)
    till(p)
    local name, children = p.name "$till", {}
    for i = 1, 200 do children[i] = { id = "c" .. i, behavior = name, restart = i ~= 100 and "temporary" or nil } end
    local sup = S.start { children = children }
    p.write("prices", "return { price = 250 }")
    take()
    equal(outdated.behaviors(), { name })
    S.stop(sup)
  end)
end)

describe("the list of outdated processes", function()
  in_project("has several pages for a worker with many processes", function(p)
    till(p)
    local name, pids = p.name "$till", {}
    local worker = dozor.info(p.spawn "till").worker
    for i = 1, 10001 do pids[i] = require("dozor.runtime.spawn").start(name, {}, { worker = worker }, 5000) end
    p.write("prices", "return { price = 250 }")
    equal(#outdated.list(code.read()), #pids + 1)
    for _, pid in ipairs(pids) do dozor.stop(pid) end
  end)
end)

describe("restart_child", function()
  in_project("loads no changed file", function(p)
    p.behavior("till", "", "1")
    local sup = S.start { children = { { id = "a", behavior = p.name "$till" } } }
    p.behavior("till", "", "2")
    S.restart_child(sup, "a")
    equal({ dozor.call(S.child(sup, "a").pid, 1), p.ask_new "till" }, { 1, 1 })
    S.stop(sup)
  end)
end)

it("a release stays alive while its code runs, and one collection frees it afterwards", function()
  local alive = setmetatable({}, { __mode = "v" })
  local function note_release()
    collectgarbage()
    collectgarbage()
    alive.release = assert(sources.loading().release)
  end
  dozor.spawn(function() sources.call_for("unused", note_release, {}) end, {}, { monitor = true })
  equal(dozor.receive().reason, "normal")
  collectgarbage()
  equal(alive.release, nil)
end)
