--- multipart.lua - the checks of multipart.c. An input is one byte for the size of the pieces, a content type, a
--- line feed, and a body. The parser may raise only `invalid_input`, and the pieces must not change its result.

jit.off() -- compiled code calls no hooks
local multipart = dofile((...))

--- Returns the parts and their contents as one string, or false if the form is refused.
local function outcome(content_type, body, piece_bytes)
  local found, at = {}, 1
  local function read()
    if at > #body then return nil end
    at = at + piece_bytes
    return body:sub(at - piece_bytes, at - 1)
  end

  local function on_part(part)
    table.insert(found, ("<%q %q %q>"):format(part.field, tostring(part.name), tostring(part.content_type)))
    return function(data)
      assert(data ~= "", "an empty piece")
      table.insert(found, data)
    end
  end

  local ok, err = pcall(function()
    local boundary = multipart.boundary_of(content_type)
    if not boundary then return end
    multipart.parse(read, boundary, on_part)
    assert(at > #body, "the body was not read to its end")
  end)
  assert(ok or type(err) == "table" and err.code == "invalid_input", err)
  return ok and table.concat(found)
end

return function(input)
  local first, content_type, body = input:match "^(.)([^\n]*)\n(.*)$"
  if not first then return end

  local whole = outcome(content_type, body, #body)
  assert(outcome(content_type, body, first:byte() + 1) == whole, "the result depends on the pieces")
end
