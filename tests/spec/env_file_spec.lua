--- env_file_spec.lua - the syntax of a program's `env_file`. tests/integration/program_options.sh has the rest.

local parse = require("dozor.program.env_file").parse

describe("env_file", function()
  it("reads assignments, comments and quotes", function()
    local lines = {
      "\239\187\191# a comment",
      "",
      "export A=1",
      "  B = two words  # a comment",
      [[C='$x \n # y' # a comment]],
      'D="one',
      'two"\r',
      "E=",
      "F=a=b$",
      "A=last",
    }
    equal(parse(table.concat(lines, "\n")), { A = "last", B = "two words", C = [[$x \n # y]], D = "one\ntwo", E = "", F = "a=b$" })
  end)

  it("ends a line at LF, CR LF or CR", function()
    for _, text in ipairs { "A=1\rB=2\r", "A=1\r\r\nB=2\r\r\n", "A=1\r\nB=2\r" } do
      equal(parse(text), { A = "1", B = "2" })
    end
    contains(select(2, parse "A=1\rB=2\r\nwrong"), "line 3")
  end)

  it("expands a name that an earlier line has set, within a limit", function()
    equal(parse [[A='$x'
      B="${A}/y"
      C=${B}${A}
      D='${A}']], { A = "$x", B = "$x/y", C = "$x/y$x", D = "${A}" })
    contains(select(2, parse("A=x\n" .. ("A=${A}${A}\n"):rep(100))), "expands to more than")
  end)

  it("refuses what readers disagree about, by its line's number and without its text", function()
    local PROBLEMS = {
      ["A=dummy$HOME"] = "with braces",
      ['A="dummy${x}"'] = "earlier line",
      ["A=dummy$1"] = "with braces",
      ["A=dummy\\n"] = "backslash",
      ["OPTIND=dummy"] = "number",
      ["A=dummy#x"] = "comment",
      ["A=`dummy`"] = "not run",
      ["A='dummy"] = "not closed",
      ["A='dummy'x"] = "follows the quote",
      ["dummy"] = "expected NAME=value",
      ["a.dummy=1"] = "expected NAME=value",
    }
    for line, expected in pairs(PROBLEMS) do
      local variables, problem = parse('X="a\nb"\n' .. line .. "\n")
      equal({ variables, problem:match "^line %d+", (problem:find "dummy") }, { nil, "line 3" })
      contains(problem, expected)
    end
  end)

  it("refuses a file that is binary or too large", function()
    contains(select(2, parse "A=\0"), "not a text file in UTF-8")
    contains(select(2, parse("A=" .. ("x"):rep(131071))), "more than 131072 bytes")
    equal(#parse("A=x" .. (" "):rep(131000) .. "x").A, 131002)
  end)
end)
