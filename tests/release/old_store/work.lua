--- work.lua - alarms and durable messages.
local dozor = require "dozor"
local exact = require "exact"
local store = require "dozor.store.client"
local wait = require "support.wait"

local M = {}

local ENTRY = { 1 / 3, "\0\255", [7] = 9007199254740993LL }
local FUTURE = { name = "future", when = { at = 2 ^ 42 }, message = { add = ENTRY } }
local YEARLY =
  { name = "yearly", when = { cron = "0 3 29 2 *", zone = "UTC" }, message = { add = "leap day" } }

local function account(id) return dozor.ref("accounts", id) end

local function count_messages(path) return store.call("count_messages", path) end

local function enqueue_with_id() dozor.queue("savings", "once", { id = "interest" }):add(ENTRY) end

--- Waits until an account has this many entries, and compares them. It uses a query, so that only the
--- alarm or the message can wake the account.
local function expect_entries(supervisor, id, expected)
  local function saved_entries()
    for _, row in ipairs((dozor.query(supervisor))) do
      if row.id == id and #row.state.entries >= #expected then return row.state.entries end
    end
  end
  local path = supervisor .. "/" .. id
  wait.wait_until(saved_entries, { what = path .. " has its entries", limit_ms = 60000, pause_ms = 50 })
  wait.wait_until(function() return count_messages(path) == 0 end, { what = path .. " has no message" })
  exact.equal(path, saved_entries(), expected)
end

local function count_failing() return store.call("queue_totals", math.floor(dozor.wall_ms())).failing end

local function compare_future_alarms()
  local alarms = { account("later"):alarm "future", account("later"):alarm "yearly" }
  exact.equal("the future alarm", alarms[1], { at = FUTURE.when.at, message = FUTURE.message })
  exact.equal("the schedule", alarms[2].cron, YEARLY.when.cron)
  exact.unchanged("alarms", alarms)
end

function M.fill()
  account("later"):schedule(FUTURE)
  account("later"):schedule(YEARLY)
  compare_future_alarms()
  account("due"):tick(ENTRY)
  account("refusing"):schedule { name = "failing", when = 0, message = { add_after_upgrade = ENTRY } }

  local blocked = {
    { add = 1 },
    { add_after_upgrade = 2 },
    { add = 3 },
    { add = 4 },
    supervisor = "accounts",
    id = "failing",
  }
  account("sender"):send(blocked)
  dozor.queue("accounts", "delayed"):add_tomorrow(ENTRY)
  wait.wait_until(
    function() return count_failing() == 2 end,
    { what = "two messages have failed", pause_ms = 50 }
  )

  account("sender"):send { { add = 1 }, { add = 2 }, { add = 3 }, supervisor = "savings", id = "pending" }
  enqueue_with_id()
end

function M.check()
  expect_entries("accounts", "due", { ENTRY })
  expect_entries("accounts", "refusing", { ENTRY })
  exact.equal("the handled alarms", { account("due"):alarm "tick", account("refusing"):alarm "failing" }, {})
  compare_future_alarms()
  exact.equal("the entries of future alarms", #account("later"):get(), 0)

  expect_entries("accounts", "failing", { 1, 2, 3, 4 })
  expect_entries("savings", "pending", { 1, 2, 3 })
  expect_entries("savings", "once", { ENTRY })
  enqueue_with_id()
  expect_entries("savings", "once", { ENTRY })

  exact.equal(
    "the delayed message",
    { #account("delayed"):get(), count_messages "accounts/delayed" },
    { 0, 1 }
  )
end

--- Waits for the effect of `dozor queue retry`.
function M.check_delayed_message() expect_entries("accounts", "delayed", { ENTRY }) end

return M
