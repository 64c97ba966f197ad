--- A workflow that has the field `gift` and a keep_ms only on the nodes that have the new release.
local dozor = require "dozor"

local is_new = not dozor.node():find "^node%-2@"

return dozor.workflow {
  input = { type = "object", properties = { gift = is_new and { type = "boolean" } or nil } },
  keep_ms = is_new and 10000 or nil,
  run = function() end,
}
