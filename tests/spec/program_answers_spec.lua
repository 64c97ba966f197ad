--- program_answers_spec.lua - which lines of a program's output are answers, and which may be logged.

local answers = require "dozor.program.answers"

--- Returns the answers in the output, and the text that remains. The output arrives in pieces of this size.
local function split(output, size)
  local found, rest = {}, {}
  local filter = answers.new_filter(function(answer) table.insert(found, answer) end)
  for at = 1, #output, size or 7 do table.insert(rest, filter(output:sub(at, at + (size or 7) - 1))) end
  return found, table.concat(rest) .. filter(nil)
end

--- Checks that the line is a defective answer to this call, and that nothing remains to be logged.
local function expect_defect(line, id, defect, size)
  local found, rest = split(line .. "\n", size)
  equal({ #found, found[1].id, rest }, { 1, id, "" })
  contains(found[1].defect, defect)
end

it("an answer has a result, a null or an error, with its members in any order", function()
  local found, rest = split [[
{"jsonrpc":"2.0","id":1,"result":false}
 {"result": null, "error": null, "method": null, "id": 2, "jsonrpc": "2.0"}
{"jsonrpc":"2.0","id":3,"error":"no"}
]]
  equal(found, { { id = 1, result = false }, { id = 2 }, { id = 3, error = { code = "error", message = "no" } } })
  equal(rest, "")
end)

it("an error without an id is reported with its code, but not with its message", function()
  local found, rest = split '{"jsonrpc":"2.0","id":null,"error":{"code":-32700,"message":"cannot parse hunter2"}}\n'
  equal({ found, rest }, { { { defect = 'it has the error code -32700 and no "id"' } }, "" })
end)

it("an answer may begin with a byte order mark", function()
  equal({ split('\u{feff}{"jsonrpc":"2.0","id":1,"result":2}\r\n', 2) }, { { { id = 1, result = 2 } }, "" })
end)

it("reading pauses after a full buffer with lines, but not in the middle of a long answer", function()
  local pauses, on_read = 0, nil
  local pipe = {
    read_start = function(_, callback) on_read = callback end,
    read_stop = function() pauses = pauses + 1 end,
    is_closing = function() return true end,
  }
  local program = { rpc = { filter = answers.new_filter(error) } }
  require("dozor.program.output").read_lines(program, pipe, "stdout")

  for _ = 1, 3 do on_read(nil, ("x"):rep(65536)) end
  equal(pauses, 0)
  on_read(nil, ("x\n"):rep(32768))
  equal(pauses, 1)
end)

it("any other line remains", function()
  local output = 'a line\n\n42\n\0\255\n{"id":1,"result":2}\n{"jsonrpc":"2.0","id":1,"method":"m"}\n{"loss":NaN}\nunfinished'
  equal({ split(output) }, { {}, output })
end)

it("a defective answer names its call, if that is certain", function()
  expect_defect('{"jsonrpc":"2.0","id":1}', 1, "neither")
  expect_defect('{"jsonrpc":2.0,"id":1,"result":2}', 1, '"jsonrpc"')
  expect_defect('{"jsonrpc":"2.0","id":"1","result":2}', 1, '"id"')
  expect_defect('{"jsonrpc":"2.0","id":null,"result":2}', nil, '"id"')
  expect_defect('{"jsonrpc":"2.0","id":1,"result":{"id":2,"mean":NaN}}', 1, "decoded")
  expect_defect('{"result":{"id":2,"mean":NaN},"jsonrpc":"2.0","id":1}', 1, "decoded")
  expect_defect('{"jsonrpc":"2.0","result":{"id":2,"card":', nil, "decoded")
  expect_defect('{"id":1,"result":NaN}', nil, "decoded")
end)

it("an answer after other text answers no call, and is not shown", function()
  equal({ split 'sending {"jsonrpc":"2.0","id":1,"result":2}\n' }, { {}, "sending [an answer of JSON-RPC, not shown]\n" })
end)

it("a line of more than 16 MiB is not kept", function()
  local long = ("x"):rep(2 ^ 24)
  expect_defect('{"result":"' .. long .. '","jsonrpc":"2.0","id":1}', 1, "16 MiB", 65536)
  equal({ split(long .. "x\nnext\n", 65536) }, { {}, "[a line of more than 16 MiB, not shown]\nnext\n" })
end)

it("wherever an answer is torn, its result does not remain", function()
  for _, line in ipairs { '{"jsonrpc": "2.0", "id": 12, "result": "secret"}', '{"error":{"data":"secret"},"id":12,"jsonrpc":"2.0"}' } do
    for length = 1, #line - 1 do
      for _, ending in ipairs { "", "\n" } do
        local found, rest = split(line:sub(1, length) .. ending)
        equal(rest:find "sec", nil)
        truthy(not found[1] or found[1].defect and (found[1].id or 12) == 12)
      end
    end
  end
end)
