--- page.lua - an entity: a page that greets its visitors and counts them. The class's fields are saved before
--- each reply, and its functions are the operations that `dozor.ref("pages", name)` offers.

local dozor = require "dozor"

--- The class is named after its supervisor, so that your editor can check the calls through a reference.
---@class (exact) pages
---@field id string the page's name, which dozor sets
---@field count integer the number of visitors so far
local Page = { count = 0 }

---@class Visit
---@field visitor string

---@param visit Visit
---@return string greeting
function Page:visit(visit)
  local visitor = visit.visitor:upper() -- a missing name crashes the page, which restarts with its count
  self.count = self.count + 1
  return ("Hello %s, you are visitor %d of %s.\n"):format(visitor, self.count, self.id)
end

---@return integer
function Page:get_count() return self.count end

-- An argument that does not match this JSON Schema is refused before the operation runs.
local VISIT = {
  type = "object",
  properties = { visitor = { type = "string", minLength = 1, maxLength = 32 } },
  additionalProperties = false,
}

return dozor.entity(Page, { accepts = { visit = VISIT } })
