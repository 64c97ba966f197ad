--- answers.lua - separates the answers of JSON-RPC 2.0 from the other lines of a program's standard output.
---
--- The other lines are logged, and an answer may contain anything that a caller has asked for. So whatever
--- resembles an answer is kept out of those lines, even if it is torn or no call is waiting for it.

local dozor = require "dozor"

local json = dozor.json

local M = {}

local MAX_LINE_BYTES = 16 * 2 ^ 20
local END_BYTES = 200 -- at each end of an answer; enough for the members other than its result
local BYTE_ORDER_MARK = "\u{feff}" -- .NET begins a stream with one
local TOO_LONG = "it has more than 16 MiB"

---@class dozor.program.Answer
---@field id? number absent if the answer cannot be matched with a call
---@field result? any
---@field error? table the error that the program has returned, as the caller gets it
---@field defect? string why the answer is unusable. It quotes nothing, so it may be logged.

local function names_protocol(text) return text:find('"jsonrpc"', 1, true) ~= nil end
local function names_outcome(text) return text:find '"result"%s*:' or text:find '"error"%s*:' end

local function is_given(value) return value ~= nil and value ~= json.null end

local function error_of(given)
  if type(given) ~= "table" then given = { message = given } end
  local message = type(given.message) == "string" and given.message or "the program has returned an error"
  return { code = "error", message = message, rpc_code = given.code, data = given.data }
end

--- Returns the answer in a decoded line, or nil if the line is something else, such as a request.
---@return dozor.program.Answer?
local function answer_of(message)
  if message.jsonrpc == nil or is_given(message.method) then return nil end

  local id = message.id
  local code = type(message.error) == "table" and message.error.code
  if not is_given(id) and type(code) == "number" then -- the program could not read the id of a request
    return { defect = ('it has the error code %s and no "id"'):format(code) }
  end

  if type(id) ~= "number" then
    local number = type(id) == "string" and tonumber(id:match "^%d+$") or nil
    return { id = number, defect = 'its "id" is not the number of a call' }
  end

  if message.jsonrpc ~= "2.0" then return { id = id, defect = 'its "jsonrpc" is not the string "2.0"' } end
  if is_given(message.error) then return { id = id, error = error_of(message.error) } end
  if message.result == nil then return { id = id, defect = 'it has neither "result" nor "error"' } end
  if message.result == json.null then return { id = id } end
  return { id = id, result = message.result }
end

--- Returns the answer for a line that cannot be decoded. A result may contain an "id" of its own, so the
--- call's id must precede the first nested value, or follow the last one.
---@return dozor.program.Answer
local function damaged_answer(line, defect)
  local head, tail = line:sub(1, END_BYTES), line:sub(-END_BYTES)
  if not (names_protocol(head) or names_protocol(tail)) then return { defect = defect } end

  local id = head:match '^%s*{[^{%[]-"id"%s*:%s*(%d+)%s*[,}]' or tail:match '"id"%s*:%s*(%d+)[^}%]]*}%s*$'
  return { id = tonumber(id), defect = defect }
end

--- Returns the answer in a line. Otherwise returns nil, and the text to log in the line's place.
---@return dozor.program.Answer?, string?
local function parse(line)
  if not line:find "^%s*{" then
    -- The program may be logging its own answer, or an unfinished line may precede the answer.
    local has_answer = names_protocol(line) and names_outcome(line)
    return nil, has_answer and line:match '^[^{"]*' .. "[an answer of JSON-RPC, not shown]\n" or line
  end

  if not (names_protocol(line) or names_outcome(line)) then return nil, line end
  local is_json, message = pcall(json.decode, line)
  if is_json then return answer_of(message), line end
  if not names_outcome(line) then return nil, line end
  return damaged_answer(line, "it cannot be decoded: " .. message.message)
end

--- Returns a function that takes the standard output piece by piece, calls `on_answer` for each answer, and
--- returns the other lines. Call it with nil to make it take the unfinished line.
---@param on_answer fun(answer: dozor.program.Answer)
---@return fun(data: string?): string
function M.new_filter(on_answer)
  local parts, bytes = {}, 0 -- of the unfinished line; `bytes` includes those that have been discarded

  local function add(part)
    parts[#parts + 1], bytes = part, bytes + #part
    if bytes <= MAX_LINE_BYTES then return end

    local text = table.concat(parts)
    parts = { text:sub(1, END_BYTES), text:sub(-END_BYTES) }
  end

  --- Returns the line's answer, or else nil and the text to log.
  local function end_line()
    local line, is_too_long = table.concat(parts), bytes > MAX_LINE_BYTES
    parts, bytes = {}, 0
    if line:sub(1, #BYTE_ORDER_MARK) == BYTE_ORDER_MARK then line = line:sub(#BYTE_ORDER_MARK + 1) end

    if not is_too_long then return parse(line) end
    if names_outcome(line) then return damaged_answer(line, TOO_LONG) end
    return nil, "[a line of more than 16 MiB, not shown]\n"
  end

  --- A damaged answer at the end has been torn by the program's exit, which is a better error for its call.
  local function end_output()
    local answer, text = end_line()
    if answer and not answer.defect then on_answer(answer) end
    return not answer and text or ""
  end

  return function(data)
    if not data then return end_output() end

    local others, from = {}, 1
    while from <= #data do
      local stop = data:find("\n", from, true)
      add(data:sub(from, stop))
      if not stop then break end
      from = stop + 1

      local answer, text = end_line()
      if answer then
        on_answer(answer)
      else
        table.insert(others, text)
      end
    end
    return table.concat(others)
  end
end

return M
