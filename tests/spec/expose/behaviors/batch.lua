--- batch.lua - a workflow whose signal chooses how it ends.

local dozor = require "dozor"

local APPROVAL =
  { type = "object", properties = { verdict = { type = "string" } }, required = { "verdict" }, additionalProperties = false }

local function send(item)
  if item == 2 then error { code = "upstream", message = "a secret" } end
end

return dozor.workflow {
  signals = { approve = APPROVAL, poke = true },
  run = function(flow)
    local verdict = flow.wait("approve").verdict
    if verdict == "go" then return { workflow = { name = "mine" } } end
    if verdict == "list" then flow.map("send", { 1, 2 }, send) end
    flow.fail { code = verdict, message = "a secret", field = "a secret" }
  end,
}
