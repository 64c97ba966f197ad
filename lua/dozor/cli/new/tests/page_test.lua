--- page_test.lua - run: dozor test

local dozor = require "dozor"
local test = require "dozor.test"

local news = dozor.ref("pages", "news")

test("a page greets and counts its visitors", function()
  dozor.supervisor.start_shared "pages"
  test.equal(news:visit { visitor = "Ann" }, "Hello ANN, you are visitor 1 of news.\n")
  news:visit { visitor = "Ben" }
  test.equal(news:get_count(), 2)
end)

test("a page keeps its count when its process is killed", function()
  dozor.supervisor.start_shared "pages"
  news:visit { visitor = "Ann" }
  dozor.kill(assert(dozor.whereis(dozor.address("pages", "news"))))
  test.equal(news:get_count(), 1)
end)

test("a page keeps its count when its node is lost", function()
  dozor.supervisor.start_shared "pages"
  local node = test.start_node()
  news:visit { visitor = "Ann" }
  dozor.supervisor.restart_child("pages", "news", node)
  test.crash_node(node)
  test.equal(news:get_count(), 1)
end)

test("a repeated request counts once, and an invalid one gets the field's name", function()
  dozor.supervisor.start_shared "pages"
  local visit = { json = { visitor = "Ann" }, headers = { ["idempotency-key"] = "first" } }
  test.equal(test.request("web", "POST /news", visit).status, 200)
  test.request("web", "POST /news", visit)
  test.equal(test.request("web", "GET /news/count").json, { count = 1 })
  test.equal(test.request("web", "POST /news", { json = { visitor = 7 } }).json.field, "visitor")
end)
