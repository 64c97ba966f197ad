--- sqlite_index_spec.lua - indexes on saved state that another build of SQLite has made.

local core = require "dozor.core"
local ffi = require "ffi"
local query_sql = require "dozor.store.common.query_sql"
local sqlite = require "dozor.store.sqlite.engine"
local sqlite_sql = require "dozor.store.sqlite.sql"
local util = require "dozor.runtime.util"

local INDEX = { name = "abc", supervisor = "vans", fields = { { "lat" } } }
local KEY, LEASE = "vans/a", 1

--- Each is `dialect.build`. dozor 1.1 names no build.
local OTHER_BUILDS = { ["dozor 1.1"] = false, ["another library"] = "3099001_x64_0" }

local function save(db, token, version, lat)
  local value = core.record_from_json('["van",1,0]', ('{"lat":%s}'):format(lat))
  return db:commit { { "save", key = KEY, lease = LEASE, token = token, version = version, value = value } }[1]
end

local function count(db, lat)
  local where = { { field = { "lat" }, operator = "=", values = { lat } } }
  return db:read_alone { "count", { supervisor = "vans", where = where } }.count
end

local function indexes(db)
  local names = {}
  for i, row in ipairs(db:rows "SELECT name FROM sqlite_schema WHERE name GLOB '*_index_*' ORDER BY name") do
    names[i] = row.name
  end
  return names
end

--- Adds an index whose entries differ from those that this library computes, as if they were rounded differently.
local function add_foreign_index(path, build, prefix)
  local dialect = util.merge({ build = build or nil }, sqlite_sql.DIALECT)
  local statement = query_sql.create_index(dialect, prefix, INDEX)

  local other = sqlite.open { path = path, prefix = prefix }
  other:set_up()
  other:rows((statement:gsub(", 0%), key%)", ", 0) + 1e-9, key)")))
  other:rows "PRAGMA writable_schema = ON"
  other:rows "UPDATE sqlite_schema SET sql = replace(sql, ' + 1e-9', '')"
  other:close()
end

--- Calls `test(db, path, token)` with a store in which the van is at 1.5.
local function with_store(test)
  local path = os.tmpname()
  local db = sqlite.open { path = path }
  local token = db:commit { { "claim", KEY, LEASE, 0 } }[1].token
  save(db, token, 1, 1.5)

  local ok, err = pcall(test, db, path, token)
  db:close()
  os.remove(path)
  os.remove(path .. "-leases")
  if not ok then error(err, 0) end
end

for maker, build in pairs(OTHER_BUILDS) do
  it("a query does not use an index of " .. maker, function()
    with_store(function(db, path)
      add_foreign_index(path, build, "dozor")
      equal({ count(db, 1.5), #indexes(db) }, { 1, 1 })
    end)
  end)

  it("a save drops an index of " .. maker .. " that has appeared since the last one", function()
    with_store(function(db, path, token)
      db:commit { { "build_index", INDEX } }
      save(db, token, 2, 2.5)
      local own = indexes(db)
      contains(own[1], ffi.arch)

      add_foreign_index(path, build, "dozor")
      equal(#indexes(db), 2) -- a read, which is the first to notice the new schema
      equal({ save(db, token, 3, 3.5), count(db, 3.5), indexes(db) }, { true, 1, own })
    end)
  end)
end

it("a foreign index is dropped again after the drop was rolled back", function()
  with_store(function(db, path, token)
    add_foreign_index(path, false, "dozor")
    equal({ pcall(db.commit, db, { { "clear" } }, function() error("failed", 0) end) }, { false, "failed" })
    equal(#indexes(db), 1)
    equal({ save(db, token, 2, 2.5), indexes(db) }, { true, {} })
  end)
end)

it("the indexes of another store in the same file are left alone", function()
  with_store(function(db, path, token)
    add_foreign_index(path, false, "shop")
    equal({ save(db, token, 2, 2.5), indexes(db) }, { true, { "shop_index_abc" } })
  end)
end)

it("a query that has run without an index uses one as soon as it exists", function()
  with_store(function(db)
    local function plan() return db:rows("EXPLAIN QUERY PLAN " .. db.queries[#db.queries])[1].detail end
    equal({ count(db, 1.5), plan():find "_index_abc" }, { 1 })

    db:commit { { "build_index", INDEX } }
    equal(count(db, 1.5), 1)
    contains(plan(), "<expr>=? AND <expr>=?")
  end)
end)

it("a connection keeps only a few queries, and each of them sees later saves", function()
  with_store(function(db, _, token)
    for lat = 2, 100 do
      equal(count(db, lat), 0)
      save(db, token, lat, lat)
      equal({ count(db, lat), count(db, lat - 1) }, { 1, 0 })
    end
    truthy(#db.queries <= 16)
  end)
end)
