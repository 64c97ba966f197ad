--- losses_spec.lua - which nodes `dozor status` counts as lost, given the order in which nodes have come and gone.

local expect = require "expect"
local losses = require "dozor.inspect.losses"

local EVENTS = { ["+"] = { "node_up", "joined" }, ["-"] = { "node_down", "goodbye" }, ["!"] = { "node_down", "failed" } }

--- In the story, "+a" joins, "-a" leaves gracefully and "!a" is lost. Returns the lost nodes that are not replaced.
local function missing(story, forgotten)
  local events, names = {}, {}
  for sign, node in story:gmatch "(%S)(%a)" do
    events[#events + 1] = { type = EVENTS[sign][1], reason = EVENTS[sign][2], node_id = node }
  end
  for _, loss in ipairs(losses.find(events, function(event) return event.node_id == forgotten end)) do
    if not loss.is_replaced then table.insert(names, 1, loss.node) end
  end
  return table.concat(names)
end

describe("a lost node", function()
  it("is missing until it returns, but one that has left is not", function()
    expect.equal({ missing "+a +b !a", missing "!a", missing "+a !a +a", missing "+a +b -a" }, { "a", "a", "", "" })
  end)

  it("is replaced by one node that joins later", function()
    expect.equal({ missing "+a !a +b", missing "+a +b !a !b +c", missing "+a !a +b !b +c" }, { "", "a", "" })
    expect.equal(missing "+a !a +b !b", "b")
  end)

  it("needs no replacement once it is forgotten", function()
    expect.equal({ missing("+a +b !a !b", "b"), missing("+a +b !a !b +c", "b") }, { "a", "" })
  end)

  it("is not replaced by a node that returns", function()
    expect.equal({ missing "+a +b !a !b +a", missing "+a +b -a !b +a" }, { "b", "b" })
  end)

  it("is not replaced by a visitor, or by the successor of a node that has left", function()
    expect.equal({ missing "+a !a +b -b", missing "+a +b !a -b +c", missing "+a +b !a +c -b" }, { "a", "a", "a" })
  end)
end)
