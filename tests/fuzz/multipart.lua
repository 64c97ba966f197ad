--- multipart.lua - the checks of multipart.c. An input consists of one byte that selects the size of the pieces and the limits, a
--- content type, a line feed, and a body. Parsing may raise only `invalid_input` and `too_large`, an accepted form must be within
--- its limits, and the size of the pieces must not change the result. The body is also decoded as a URL-encoded form.

jit.off() -- compiled code calls no hooks
package.path = ...

-- This Lua state has no host, so it cannot load these modules.
package.loaded["dozor.core"] = {}
package.loaded["dozor.http.errors"] = { too_large = function() return { code = "too_large" } end }
local forms = require "dozor.http.forms"
local multipart = require "dozor.http.multipart"
local util = require "dozor.runtime.util"

--- Returns the fields as a URL-encoded form, their number, and the bytes of their names and values.
local function encode(form, lists)
  local fields, bytes = {}, 0
  for _, name in ipairs(util.sorted_keys(form)) do
    assert(form[name] == lists[name][#lists[name]], "the form lacks the last value")
    for _, value in ipairs(lists[name]) do
      table.insert(fields, util.percent_encode(name) .. "=" .. util.percent_encode(value))
      bytes = bytes + #name + #value
    end
  end
  return table.concat(fields, "&"), #fields, bytes
end

--- Returns the files and the fields as one string, or false if the form is refused.
local function outcome(content_type, body, piece_bytes, limits)
  local found, at, file_count = {}, 1, 0
  local function read()
    if at > #body then return nil end
    at = at + piece_bytes
    return body:sub(at - piece_bytes, at - 1)
  end

  local function on_file(part)
    file_count = file_count + 1
    table.insert(found, ("<%q %q %q>"):format(part.field, part.name, tostring(part.content_type)))
    return function(data)
      assert(data ~= "", "an empty piece")
      table.insert(found, data)
    end
  end

  local ok, err = pcall(function()
    local boundary = multipart.boundary_of(content_type)
    if not boundary then return end

    local text, field_count, text_bytes = encode(forms.receive(read, boundary, limits, on_file))
    assert(at > #body, "the body was not read to its end")
    assert(field_count + file_count <= limits.parts and text_bytes <= limits.text_bytes, "a limit was exceeded")
    table.insert(found, text)
  end)
  assert(file_count <= limits.files, "too many files were begun")
  assert(ok or type(err) == "table" and (err.code == "invalid_input" or err.code == "too_large"), err)
  return ok and table.concat(found)
end

local function check_decoding(body)
  local text, field_count = encode(forms.decode(body))
  assert(field_count == select(2, body:gsub("[^&]+", "")), "a field was lost")
  assert(encode(forms.decode(text)) == text, "decoding does not reverse encoding")
end

return function(input)
  local first, content_type, body = input:match "^(.)([^\n]*)\n(.*)$"
  if not first then return end

  -- The real limits are beyond the size of most inputs.
  local byte = first:byte()
  local limits = { parts = 2 + byte % 7, files = 1 + byte % 3, text_bytes = 8 + byte }
  local whole = outcome(content_type, body, #body, limits)
  assert(outcome(content_type, body, byte + 1, limits) == whole, "the result depends on the pieces")
  check_decoding(body)
end
