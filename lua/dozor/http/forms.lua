--- forms.lua - decodes the fields of a form or a query string. A field's name may occur several times.

local http_errors = require "dozor.http.errors"
local multipart = require "dozor.http.multipart"
local util = require "dozor.runtime.util"

local M = {}

---@class dozor.http.FormLimits
---@field parts integer
---@field files integer limited separately, because each file needs a descriptor
---@field text_bytes integer the total size of the names and values of all text fields

local function add(form, lists, name, value)
  form[name], lists[name] = value, lists[name] or {}
  table.insert(lists[name], value)
end

--- Decodes application/x-www-form-urlencoded, as core/serve/http.c does for `request.query`.
---@param text string
---@return table<string, string> form the last value of each name
---@return table<string, string[]> lists all the values of each name
function M.decode(text)
  local form, lists = {}, {}
  for field in text:gsub("%+", " "):gmatch "[^&]+" do
    local name, value = field:match "^([^=]*)=?(.*)"
    add(form, lists, util.percent_decode(name), util.percent_decode(value))
  end
  return form, lists
end

--- Returns a function that adds its argument to a running total. That function raises `too_large` once the
--- total exceeds `limit`.
---@return fun(amount: integer)
local function counter(limit, what)
  local total = 0
  return function(amount)
    total = total + amount
    if total > limit then
      error(http_errors.too_large(("the form has more than %d %s"):format(limit, what)), 0)
    end
  end
end

--- Reads multipart/form-data, and returns its text fields as `decode` does. Raises `too_large`, and the
--- errors of `multipart.parse`.
---@param read fun(): string? returns the body's next bytes, or nil at its end
---@param boundary string
---@param limits dozor.http.FormLimits
---@param on_file fun(part: dozor.http.Part): fun(data: string) is called for each file, and returns a
---   function that receives each piece of that file
---@return table<string, string> form
---@return table<string, string[]> lists
function M.receive(read, boundary, limits, on_file)
  local count_parts, count_files = counter(limits.parts, "parts"), counter(limits.files, "files")
  local count_text, texts = counter(limits.text_bytes, "bytes in its text fields"), {}

  local function begin_text(field)
    count_text(#field)
    local pieces = {}
    table.insert(texts, { field = field, pieces = pieces })
    return function(data)
      count_text(#data)
      table.insert(pieces, data)
    end
  end

  local function begin_file(part)
    count_files(1)
    return on_file(part)
  end

  multipart.parse(read, boundary, function(part)
    count_parts(1)
    if not part.name then return begin_text(part.field) end
    if part.name ~= "" then return begin_file(part) end

    -- If the user has chosen no file in a file input, a browser sends a part with an empty file name and no
    -- content. Such a part must not count as a file, so `begin_file` is called only when data arrives.
    local append
    return function(data)
      append = append or begin_file(part)
      append(data)
    end
  end)

  local form, lists = {}, {}
  for _, text in ipairs(texts) do
    add(form, lists, text.field, table.concat(text.pieces))
  end
  return form, lists
end

return M
