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

  it("reports only the newer of two nodes as having joined", function()
    local function up(seen_by, node_id, incarnation, reason)
      return { type = "node_up", node = seen_by, node_id = node_id, incarnation = incarnation, reason = reason or "joined" }
    end
    local old, new, healed = up("b@h:1", "a@h:1", 1000), up("a@h:1", "b@h:1", 9000), up("b@h:1", "a@h:1", 1000, "healed")
    equal(require("dozor.control.timeline").without_duplicates { old, new, healed }, { new, healed })
  end)

  it("names the error for which a supervisor, or one further down, has given up", function()
    local function gave_up(cause) return { code = "max_restarts_exceeded", cause = cause } end
    local reason = gave_up(gave_up { code = "child_start_failed", cause = { code = "error", message = "no database" } })
    equal(require("dozor.control.text").reason(reason), "max_restarts_exceeded: no database")
  end)
end)

describe("conditions", function()
  local conditions = require "dozor.commands.conditions"

  --- Returns the conditions of --where, and the warnings.
  local function of_option(values)
    local warnings = {}
    local function err(form, ...) table.insert(warnings, form:format(...)) end
    return conditions.of_option { options = { where = values }, err = err }, warnings
  end

  it("take all the text of --where as one value, with a warning if a search would not", function()
    for _, value in ipairs { "a b=c", "held and seats > 2", "'Ann'", "'t Hooft", "5,800", "Ann ", "a or b=1", "" } do
      local parsed, warnings = of_option { "note>" .. value }
      equal({ parsed, #warnings }, { { { "note", ">", value } }, 1 })
      contains(warnings[1], ("compares note with the text `%s`"):format(value))
    end
    equal({ of_option { "and=1", 'note="a b=c"' } }, { { { "and", "=", 1 }, { "note", "=", "a b=c" } }, {} })
  end)

  it("are read as an operator may type them in a search", function()
    local between = { { "balance", ">", 5800 }, { "balance", "<", 6000 } }
    for line, expected in pairs {
      ["balance>5800 balance<6000"] = between,
      [" WHERE balance > 5800 AND balance < 6000 "] = between,
      ["balance > 5800, balance <6e3"] = between,
      ["where = here"] = { { "where", "=", "here" } },
      ["owner = Owner 5"] = { { "owner", "=", "Owner 5" } },
      ["owner = O'Brien and Sons and a.b = true"] = { { "owner", "=", "O'Brien and Sons" }, { "a.b", "=", true } },
      ["note = 'a and b=1' zip='7'"] = { { "note", "=", "a and b=1" }, { "zip", "=", "7" } },
      ['note="a \\" b=1\\\\" c="5,800"'] = { { "note", "=", 'a " b=1\\' }, { "c", "=", "5,800" } },
      ["url = http://h/?a=1 day>=2024-01-31"] = { { "url", "=", "http://h/?a=1" }, { "day", ">=", "2024-01-31" } },
      [ [[path='C:\"new"\' n=1]] ] = { { "path", "=", 'C:\\"new"\\' }, { "n", "=", 1 } },
      ["owner= state=OR"] = { { "owner", "=", "" }, { "state", "=", "OR" } },
    } do
      local parsed, options = conditions.of_search(line)
      equal({ line, parsed, of_option(options) }, { line, expected, expected, {} })
    end
  end)

  it("are refused with the cause", function()
    for line, cause in pairs {
      [""] = "expected a field",
      ["balance >"] = "balance >: a value must follow >",
      ["balance > and a=1"] = "a value must follow >",
      ["a=1 balance > 5,800"] = "balance > 5,800: write a number without commas",
      ["a=1 or a=2"] = '"or" is not supported',
      ["a > 1 and < 5"] = "and < 5: expected a field",
      ["a=1 b != 2"] = "b != 2: expected a field",
      ["a=1 first-name=x"] = "a field consists of",
      ["owner='Ann"] = "balanced quotes",
      ['owner="Ann" Lee'] = "balanced quotes",
    } do
      local ok, err = pcall(conditions.of_search, line)
      equal({ line, ok }, { line, false })
      contains(require("dozor.control.text").reason(err), cause)
    end
  end)
end)
