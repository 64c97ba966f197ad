--- postgres_plans_spec.lua - when the agent's connection to PostgreSQL plans its statements again. store.sh runs it.

local postgres = require "dozor.store.postgres"

local url = assert(os.getenv "POSTGRES")

describe("a cached plan", function()
  local session = postgres.open({ url = url, prefix = "plans" }).session
  local admin = postgres.open({ url = url, prefix = "plans" }).session

  local function run(text) equal(admin:run({ { text } }).message, nil) end

  --- The planner evaluates an immutable function, so the result changes only with the plan.
  local function plan_id()
    session.plans_checked_at = -math.huge -- as after a pause
    return assert(session:run_all({ { { "SELECT plan_id() AS id" }, is_frequent = true } })[1][1].id)
  end

  run "CREATE FUNCTION plan_id() RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN gen_random_uuid(); END'"

  it("is kept until a table has grown", function()
    local first = plan_id()
    equal(plan_id(), first)
    run "INSERT INTO plans_request SELECT int4send(n), '', 0, '' FROM generate_series(1, 1000) n"
    local second = plan_id()
    truthy(second ~= first)
    equal(plan_id(), second)
  end)

  it("is discarded, without a wait, while a table is locked", function()
    local first = plan_id()
    run "BEGIN"
    run "LOCK plans_request"
    truthy(plan_id() ~= first)
    run "ROLLBACK"
  end)
end)
