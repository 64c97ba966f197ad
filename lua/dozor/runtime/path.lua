--- path.lua - paths in the supervision tree, such as "root/rooms/a%2Fb". A path is the root's name followed
--- by child ids, joined by "/". Inside an id, "/" and "%" are written "%2F" and "%25", as the core does it in
--- core/supervisor/starts.c.

local M = {}

local ESCAPED = { ["/"] = "%2F", ["%"] = "%25" }
local UNESCAPED = { ["%2F"] = "/", ["%25"] = "%" }

--- The id as it is written inside a path.
---@param id string
---@return string
function M.escape(id) return (id:gsub("[/%%]", ESCAPED)) end

--- The inverse of `escape`.
---@param segment string
---@return string id
function M.unescape(segment) return (segment:gsub("%%2[F5]", UNESCAPED)) end

--- The path of a child.
---@param parent_path string the path of its supervisor
---@param id string
---@return string
function M.join(parent_path, id) return parent_path .. "/" .. M.escape(id) end

--- The unescaped ids of a path, the root's name first.
---@param path string
---@return string[]
function M.split(path)
  local ids = {}
  for segment in (path .. "/"):gmatch "([^/]*)/" do
    ids[#ids + 1] = M.unescape(segment)
  end
  return ids
end

--- The unescaped last id of a path.
---@param path string
---@return string
function M.last(path) return M.unescape(path:match "[^/]*$") end

return M
