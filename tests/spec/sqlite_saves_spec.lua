--- sqlite_saves_spec.lua - the short cuts of the SQLite engine save work, and change no result.
--- Covers: core/vm/lib/statement.c

local dozor = require "dozor"
local sqlite = require "dozor.store.sqlite.engine"
local test_seed = require "support.seed"

local LEASE, TOMORROW = 1, 1900000000000

--- Calls `test(db, path)` with a connection to a new file.
local function with_store(test)
  local path = os.tmpname()
  local db = sqlite.open { path = path }
  local ok, err = pcall(test, db, path)

  db:close()
  for _, suffix in ipairs { "", "-leases" } do os.remove(path .. suffix) end
  if not ok then error(err, 0) end
end

local function run(db, operation) return db:commit({ operation })[1] end

--- Saves the next version of a claimed record.
local function save(db, key, record, fields)
  fields[1], fields.key, fields.at = "save", key, 0
  fields.lease, fields.token, fields.version = record.lease, record.token, record.version + 1
  local is_saved = run(db, fields)
  if is_saved then record.version = fields.version end
  return is_saved
end

describe("a save on SQLite", function()
  it("writes one page if the alarm has not moved", function()
    with_store(function(db, path)
      local function log_pages() return math.floor(dozor.uv.fs_stat(path .. "-wal").size / (4096 + 24)) end
      local record = run(db, { "claim", "carts/ann", LEASE, 0 })
      assert(save(db, "carts/ann", record, { value = "0", alarms = "a", alarm_at = TOMORROW }))

      local before = log_pages()
      for i = 1, 50 do
        assert(save(db, "carts/ann", record, { value = tostring(i), alarms = "a", alarm_at = TOMORROW }))
      end
      equal(log_pages() - before, 50)
    end)
  end)

  it("stores the alarm's columns, whether the hint is right or wrong", function()
    with_store(function(db)
      local function maybe(value) return math.random(2) == 1 and value end
      local record = run(db, { "claim", "carts/ann", LEASE, 0 })
      math.randomseed(test_seed(1))
      for i = 1, 300 do
        local alarm_at, failing = maybe(TOMORROW + math.random(2)), maybe(math.random(2))
        local fields = { value = tostring(i), alarm_at = alarm_at, failing_alarms = failing, moves_alarm = maybe(true) or nil }
        assert(save(db, "carts/ann", record, fields))

        local read = run(db, { "read", "carts/ann" })
        equal({ read.version, read.value, read.alarm_at, read.failing_alarms }, { i, tostring(i), alarm_at, failing })
      end
      equal(db:rows "PRAGMA integrity_check", { { integrity_check = "ok" } })

      record.token = record.token - 1
      equal(save(db, "carts/ann", record, { value = "stale" }), false)
      equal(save(db, "carts/ann", record, { value = "stale", moves_alarm = true }), false)
    end)
  end)

  it("flags a workflow's failure, and no other field of that name", function()
    with_store(function(db)
      local function flag_of(key, state)
        assert(save(db, key, run(db, { "claim", key, LEASE, 0 }), {}))
        db:rows(("UPDATE dozor_record SET state = '%s' WHERE id = '%s'"):format(dozor.json.encode(state), key))
        return db:rows(("SELECT flag FROM dozor_record WHERE id = '%s'"):format(key))[1].flag
      end
      equal(flag_of("a", { workflow = { dozor_run = { failure = "failed" } } }), "failed")
      equal(flag_of("b", { workflow = { dozor_run = { step = { failure = "failed" } } } }), false)
      equal(flag_of("c", { last_run = { failure = "failed" } }), false)
    end)
  end)
end)

describe("a claim on SQLite", function()
  it("succeeds exactly when it should and returns what a read does, for new and old records in any order", function()
    with_store(function(db)
      local tokens, sender = {}, run(db, { "claim", "carts/sender", LEASE, 0 })
      math.randomseed(test_seed(2))
      for i = 1, 400 do
        local key = "carts/" .. math.random(150)
        if math.random(5) == 1 then assert(save(db, "carts/sender", sender, { sent = { key, "m" .. i, "body" } })) end
        if math.random(5) == 1 then
          db:rows(("INSERT INTO dozor_request VALUES (CAST('%s' AS BLOB), 'r%d', %d, '')"):format(key, i, TOMORROW))
        end

        local seen = ({ 0, tokens[key] or 0, 1e9 })[math.random(3)]
        local record = run(db, { "claim", key, LEASE, seen })
        equal(record, seen == (tokens[key] or 0) and run(db, { "read", key }))
        tokens[key] = record and record.token or tokens[key]
      end
    end)
  end)
end)

describe("a parameter on SQLite", function()
  it("is stored exactly if it is an integer or has any bytes, and is refused whole if it is a table", function()
    with_store(function(db)
      local key = "carts/\0\255"
      local record = run(db, { "claim", key, LEASE, 0 })
      assert(save(db, key, record, { alarms = "", alarm_at = 2 ^ 53, failing_alarms = 3LL }))
      equal(pcall(save, db, key, record, { alarms = "lost", alarm_at = {} }), false)
      local read = run(db, { "read", key })
      equal({ read.version, read.alarms, read.alarm_at, read.failing_alarms }, { 1, "", 2 ^ 53, 3 })

      assert(save(db, key, record, {}))
      equal(run(db, { "read", key }).alarms, false)
    end)
  end)
end)
