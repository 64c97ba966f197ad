--- test_form.lua - writes the options `form` and `files` of `test.request` as a browser would send them.

local check = require "dozor.check"
local util = require "dozor.runtime.util"

local M = {}

local FILE_FIELDS = { "field", "name", "content_type", "body" }

local function quoted(text) return '"' .. util.percent_encode(text, '["\r\n]') .. '"' end

local function part_of(field, more_head, content)
  return "Content-Disposition: form-data; name=" .. quoted(field) .. more_head .. "\r\n\r\n" .. content
end

local function file_part(argument, file)
  file = util.merge({ content_type = "application/octet-stream" }, check.options(argument, file, FILE_FIELDS))
  for _, name in ipairs(FILE_FIELDS) do
    if type(file[name]) ~= "string" then check.fail(argument .. "." .. name, "a string", file[name]) end
  end

  local head = "; filename=" .. quoted(file.name) .. "\r\nContent-Type: " .. file.content_type
  return part_of(file.field, head, file.body)
end

--- Returns a body of the type multipart/form-data, and its content type. Raises `bad_argument`.
---@param form table<string, string|string[]>
---@param files dozor.TestFile[]
---@return string body, string content_type
function M.encode(form, files)
  if type(form) ~= "table" then check.fail("options.form", "a table of strings", form) end
  check.list("options.files", files, "a list of { field =, name =, body = }")

  local parts = {}
  for _, field in ipairs(util.sorted_keys(form)) do
    if type(field) ~= "string" then check.fail("options.form", "a table whose keys are names", form) end
    local argument, values = "options.form." .. field, form[field]
    if type(values) == "string" then values = { values } end
    check.list(argument, values, "a string or a list of strings")
    for _, value in ipairs(values) do
      if type(value) ~= "string" then check.fail(argument, "a string or a list of strings", value) end
      table.insert(parts, part_of(field, "", value))
    end
  end
  for i, file in ipairs(files) do
    table.insert(parts, file_part(("options.files[%d]"):format(i), file))
  end

  local content, number = table.concat(parts), 0
  while content:find("dozor-form-" .. number, 1, true) do
    number = number + 1
  end

  local boundary = "dozor-form-" .. number
  for i, part in ipairs(parts) do
    parts[i] = "--" .. boundary .. "\r\n" .. part .. "\r\n"
  end
  return table.concat(parts) .. "--" .. boundary .. "--\r\n", "multipart/form-data; boundary=" .. boundary
end

return M
