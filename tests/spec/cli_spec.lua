--- cli_spec.lua - the parts of the operators' commands that need no running cluster.

describe("cli", function()
  it("determines the date of a log line", function()
    local times_of, DAY = require("dozor.inspect.queries").times_of, 86400000
    equal(times_of({ "23:59:59.000 a", "00:00:01.002 b", "00:00:01.001 c" }, 9 * DAY + 5000), { 9 * DAY - 1000, 9 * DAY + 1001, 9 * DAY + 1001 })
    equal(times_of({ '{"time":"1970-01-03T00:00:01.000Z"}' }, 9 * DAY + 5000), { 2 * DAY + 1000 })
  end)

  it("distinguishes garbage on the control socket from an incomplete frame", function()
    local first = require("dozor.control.frames").first
    for _, text in ipairs { "\0", "GET /", "q" .. ("1"):rep(20) } do equal(first(text, 100), false) end
    for _, text in ipairs { "", "q", "q2", "q2\na" } do equal(first(text, 100), nil) end
  end)

  it("writes JSON in UTF-8, and never splits a character", function()
    local text = require "dozor.control.text"
    equal(text.json "aé€\u{10ffff}", '"aé€\u{10ffff}"\n')
    for _, bad in ipairs { "\xff", "\x80", "\xc0\x80", "\xe2\x82", "\xe0\x80\x80", "\xed\xa0\x80", "\xf4\x90\x80\x80" } do
      equal(text.json("é" .. bad .. "é"), '"é' .. ("\u{fffd}"):rep(#bad) .. 'é"\n')
    end
    equal({ text.line("€€€€", 8), text.line("€€€€", 9), text.line("abcdefg", 6) }, { "€...", "€€...", "abc..." })
  end)

  it("shows the node of a pending child as its last one", function()
    local place = require("dozor.control.text").place
    equal({ place { status = "running", node = "a@h:1" }, place { status = "pending", node = "a@h:1" } }, { " on a", ", last on a" })
  end)

  it("reports each loss of a node once, however many nodes saw it", function()
    local function event(type, reason) return { type = type, reason = reason, node_id = "c@h:1", incarnation = 7 } end
    local lost, echo, back = event("node_down", "timeout"), event("node_down", "reported"), event("node_up", "healed")
    equal(require("dozor.control.timeline").without_duplicates { lost, echo, back, back, lost }, { lost, back, lost })
  end)
end)
