--- multipart_spec.lua - the parsers of forms. uploads_spec.lua tests the routes that use them.

local dozor = require "dozor"
local forms = require "dozor.http.forms"
local multipart = require "dozor.http.multipart"
local seed = require "support.seed"

--- Returns the parts, each with its `body`. `next_size` returns the size of each piece.
local function parse(body, boundary, next_size)
  local parts, at = {}, 1
  local function read()
    if at > #body then return nil end
    local from = at
    at = at + (next_size and next_size() or #body)
    return body:sub(from, at - 1)
  end

  multipart.parse(read, boundary, function(part)
    part.body = ""
    table.insert(parts, part)
    return function(data) part.body = part.body .. data end
  end)
  return parts
end

local function with_head(head) return "--b\r\n" .. head .. "\r\n\r\nx\r\n--b--" end

local function pick(list) return list[math.random(#list)] end

local function random_text(choices, max_count)
  local texts = {}
  for i = 1, math.random(0, max_count) do
    texts[i] = pick(choices)
  end
  return table.concat(texts)
end

--- Returns a content that is full of near misses of the delimiter.
local function random_content(delimiter)
  local choices = { "\r", "\n", "\r\n\r\n", "-", "--", "\0", "\255", "x", delimiter:sub(2), delimiter:sub(1, -2) }
  while true do
    local content = random_text(choices, 12) .. delimiter:sub(1, math.random(0, #delimiter - 1))
    if ("\r\n" .. content .. delimiter):find(delimiter, 1, true) == #content + 3 then return content end
  end
end

local function random_form()
  local boundary = random_text({ "-", "a", "B", "7" }, 69) .. pick { "-", "a" }
  local delimiter, parts = "\r\n--" .. boundary, {}
  local body = pick { "", "a preamble\r\n" } .. "--" .. boundary

  for i = 1, math.random(0, 5) do
    local part = { field = random_text({ "a", "[]", " ", "č", ";", "=", "\\" }, 4), body = random_content(delimiter) }
    local head = ('Content-Disposition: form-data; name="%s"'):format(part.field)
    if math.random(2) == 1 then
      part.name, part.content_type = random_text({ "a", '"', "\\", "/", "; name=", "\255", "%" }, 6), "a/b; c=d"
      head = ('%s; filename="%s"\r\ncontent-type: a/b; c=d'):format(head, (part.name:gsub('"', "%%22")))
    end
    local has_body = math.random(4) > 1
    if not has_body then part.body = "" end
    parts[i] = part
    body = body .. pick { "", " \t" } .. "\r\n" .. head .. "\r\n" .. (has_body and "\r\n" .. part.body or "") .. delimiter
  end
  return body .. "--", boundary, parts
end

local function add(form, lists, name, value)
  form[name], lists[name] = value, lists[name] or {}
  table.insert(lists[name], value)
end

describe("dozor.http.decode_form", function()
  local decode_form = dozor.http.decode_form

  it("returns the last value and all the values of random fields", function()
    local function encode(text)
      return (text:gsub("%W", function(char) return char == " " and pick { "+", "%20" } or ("%%%02X"):format(char:byte()) end))
    end

    for number = seed(1), seed(1) + 199 do
      math.randomseed(number)
      local fields, form, lists = {}, {}, {}
      for i = 1, math.random(0, 8) do
        local name, value = pick { "a", "b[]", "č =&", "" }, random_text({ "x", " ", "+", "%", "41", "&", "=", "\0", "\255" }, 5)
        fields[i] = encode(name) .. "=" .. encode(value)
        add(form, lists, name, value)
      end
      equal({ number, decode_form(table.concat(fields, "&")) }, { number, form, lists })
    end
  end)

  it("reads untidy text as the server reads a query", function()
    dozor.behaviors.register("spec_query", { init = function() return {} end, handle_call = function(request) return request end })
    for _, text in ipairs { "a=1&&a=2&", "flag&=x&b=c=d", "p=100%&q=%zz%4&r=%2B+", "a;b=1" } do
      local request = require("dozor.test").request("spec_query", "GET /?" .. text).json
      equal({ request.raw_query, request.query }, { text, (decode_form(text)) })
    end
  end)

  it("takes nil for no fields, and refuses other types", function()
    equal({ decode_form(nil) }, { {}, {} })
    raises("bad_argument", decode_form, { a = "1" })
  end)
end)

describe("a form", function()
  it("has the same random parts however it is split, and is refused if it is cut short", function()
    for number = seed(1), seed(1) + 499 do
      math.randomseed(number)
      local body, boundary, parts = random_form()
      local longest = pick { 1, 3, 40, 1000 }
      local function next_size() return math.random(longest) end

      equal({ number, parse(body .. pick { "", "\r\n", "\r\nmore" }, boundary, next_size) }, { number, parts })
      raises("invalid_input", parse, body:sub(1, math.random(0, #body - 1)), boundary, next_size)
    end
  end)

  it("may name a file as browsers and libraries do", function()
    for parameter, name in pairs {
      ["filename=a.txt"] = "a.txt",
      ['FileName="a %22b%22.txt"'] = 'a "b".txt',
      ['filename="a \\"b\\".txt"'] = 'a "b".txt',
      ['filename="C:\\dir\\"'] = "C:\\dir\\",
      ['filename="C:\\dir\\"; size=1'] = "C:\\dir\\",
      ['filename="C:\\dir\\"; other="a"'] = "C:\\dir\\",
      ['filename="a\\"; b.txt"'] = 'a"; b.txt',
      ['filename="a\\"; b=c.txt"'] = 'a"; b=c.txt',
      ["filename=\"x\"; filename*=utf-8''%C4%8D.txt"] = "č.txt",
    } do
      local parts = parse(with_head("Content-Disposition: form-data; name=f; " .. parameter), "b")
      equal(parts, { { field = "f", name = name, body = "x" } })
    end
  end)

  it("is refused with the reason", function()
    local named = "Content-Disposition: form-data; name=f"
    for body, reason in pairs {
      [with_head "Content-Type: a/b"] = "without a name",
      [with_head(named .. '; filename="a')] = "unclosed quote",
      [with_head(named .. "\r\nContent-Transfer-Encoding: BASE64")] = "Content-Transfer-Encoding",
      [with_head(named .. (" "):rep(20000))] = "16 KiB of headers",
      [("x"):rep(20000) .. "\r\n" .. with_head(named)] = "before its first boundary",
      ["--b\r\n" .. named .. "\r\n" .. with_head(named)] = "without an empty line",
      ["--bx\r\n" .. named .. "\r\n\r\n\r\n--b--"] = "contains its boundary",
      [with_head(named .. "\r\nContent-Type: Multipart/Mixed; boundary=c")] = "several files in one part",
      [with_head(named):gsub("\r", "")] = "must end with CRLF",
      ["\n" .. with_head(named)] = "must end with CRLF",
      ["\u{feff}--b\r\n" .. named .. "\r\n\r\nlost\r\n" .. with_head(named)] = "such as a BOM",
    } do
      contains(raises("invalid_input", parse, body, "b").message, reason)
    end
  end)

  it("may have a file of the type multipart/mixed", function()
    local parts = parse(with_head "Content-Disposition: form-data; name=f; filename=a\r\nContent-Type: multipart/mixed", "b")
    equal(parts, { { field = "f", name = "a", content_type = "multipart/mixed", body = "x" } })
  end)

  it("keeps every value of random fields at its limits, and is refused if a limit is one lower", function()
    for number = seed(1), seed(1) + 199 do
      math.randomseed(number)
      local body, boundary, parts = random_form()
      local limits, form, lists = { parts = #parts, files = 0, text_bytes = 0 }, {}, {}
      for _, part in ipairs(parts) do
        if not part.name then
          add(form, lists, part.field, part.body)
          limits.text_bytes = limits.text_bytes + #part.field + #part.body
        elseif part.name ~= "" or part.body ~= "" then
          limits.files = limits.files + 1
        end
      end

      local function receive()
        local pieces = { body }
        return forms.receive(function() return table.remove(pieces) end, boundary, limits, function() return tostring end)
      end
      equal({ number, receive() }, { number, form, lists })
      for name, words in pairs { parts = "parts", files = "files", text_bytes = "text fields" } do
        limits[name] = limits[name] - 1
        if limits[name] >= 0 then contains(raises("too_large", receive).message, words) end
        limits[name] = limits[name] + 1
      end
    end
  end)

  it("is recognized by its content type", function()
    equal(multipart.boundary_of 'Multipart/Form-Data; charset=utf-8;boundary="a b"', "a b")
    equal(multipart.boundary_of "multipart/form-data-x; boundary=a", nil)
    raises("invalid_input", multipart.boundary_of, "multipart/form-data")
    raises("invalid_input", multipart.boundary_of, "multipart/form-data; boundary=" .. ("a"):rep(71))
  end)
end)
