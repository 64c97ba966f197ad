--- sqlite_tokens_spec.lua - fencing tokens grow, although each connection to a file draws them from its own reserve.
--- integration/state.sh checks what is flushed.

local sqlite = require "dozor.store.sqlite.engine"

local LEASE = 1
local key_count = 0

local function new_claim()
  key_count = key_count + 1
  return { "claim", "locks/" .. key_count, LEASE, 0 }
end

local function draw(db) return db:commit({ new_claim() })[1].token end

--- Draws a token as dozor 1.2 does.
local function draw_without_reserve(db)
  db:rows "UPDATE dozor_store SET token = token + 1"
  return db:rows("SELECT token FROM dozor_store")[1].token
end

local function expect_growth(tokens)
  for i = 2, #tokens do
    assert(tokens[i] > tokens[i - 1], ("the token %d follows %d"):format(tokens[i], tokens[i - 1]))
  end
end

--- Calls `test(first, second)` with two connections to a new file.
local function with_connections(test)
  local path = os.tmpname()
  local first, second = sqlite.open { path = path }, sqlite.open { path = path }
  local ok, err = pcall(test, first, second)

  first:close()
  second:close()
  for _, suffix in ipairs { "", "-leases" } do os.remove(path .. suffix) end
  if not ok then error(err, 0) end
end

describe("fencing tokens on SQLite", function()
  it("grow while two nodes take turns", function()
    with_connections(function(a, b) expect_growth { draw(a), draw(a), draw(b), draw(a), draw(b), draw(b), draw(a) } end)
  end)

  it("grow beside a node that has no reserve", function()
    with_connections(function(a, b)
      expect_growth { draw(a), draw_without_reserve(b), draw(a), draw(a), draw_without_reserve(b), draw(a) }
    end)
  end)

  it("grow beyond the end of a reserve, also within one transaction", function()
    with_connections(function(a, b)
      local tokens, releases = { draw(a) }, {}
      for i = 1, 2500 do releases[i] = { "release", "locks/absent", LEASE, 0 } end
      for _, token in ipairs(a:commit(releases)) do table.insert(tokens, token) end

      for _ = 1, 1100 do table.insert(tokens, a:commit({ releases[1] })[1]) end
      table.insert(tokens, draw(b))
      expect_growth(tokens)
    end)
  end)

  it("do not come from a reserve that was rolled back, and that another node has made since", function()
    with_connections(function(a, b)
      equal(pcall(a.commit, a, { new_claim() }, function() error "the disk is full" end), false)
      expect_growth { draw(b), draw(b), draw(a), draw(b) }
    end)
  end)
end)
