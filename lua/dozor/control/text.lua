--- text.lua - formats numbers, times, errors and tables for the output of commands.

local core = require "dozor.core"
local buffer = require "string.buffer"

local M = {}

local Lines = { __tostring = function(lines) return lines.text end }

--- Marks an argument of `format` whose line breaks are intended.
---@param text string
---@return table
function M.lines(text) return setmetatable({ text = text }, Lines) end

--- Like string.format, but escapes the line breaks in the arguments, which may come from a client; see
--- `lines`. A template without arguments is returned as it is, so it may contain "%".
---@param template string
---@return string
function M.format(template, ...)
  local count, arguments = select("#", ...), { ... }
  if count == 0 then return template end

  for i = 1, count do
    if type(arguments[i]) == "string" then arguments[i] = arguments[i]:gsub("\n", "\\n") end
  end
  return template:format(unpack(arguments, 1, count))
end

--- 10211 -> "10,211"
---@param number number
function M.number(number)
  local text = ("%d"):format(number)
  while text:find "^-?%d%d%d%d" do
    text = text:gsub("^(-?%d+)(%d%d%d)", "%1,%2")
  end
  return text
end

---@param count integer
---@param word string
---@param many? string the plural, if it is not `word` followed by "s"
function M.plural(count, word, many)
  if count == 1 then return "1 " .. word end
  return M.number(count) .. " " .. (many or word .. "s")
end

---@param ms number
function M.duration(ms)
  local s = ms / 1000
  if s < 10 then return ("%.1f s"):format(s) end
  if s < 120 then return ("%d s"):format(s) end
  if s < 7200 then return ("%d min"):format(s / 60) end
  if s < 172800 then return ("%d h"):format(s / 3600) end
  return ("%d days"):format(s / 86400)
end

---@param count number
function M.bytes(count)
  if count < 10240 then return ("%d B"):format(count) end
  if count < 10485760 then return ("%d KiB"):format(count / 1024) end
  return ("%d MiB"):format(count / 1048576)
end

--- Formats the time of day, preceded by the date if that is not today.
---@param ms number Unix ms
function M.clock(ms)
  local at = math.floor(ms / 1000)
  local same_day = os.date("%Y-%m-%d", at) == os.date("%Y-%m-%d", os.time())
  return os.date(same_day and "%H:%M:%S" or "%Y-%m-%d %H:%M:%S", at)
end

--- Formats an alarm, for example "alarm close at 12:00:00".
---@param alarm dozor.inspect.Alarm
function M.alarm(alarm)
  local tries = alarm.tries and ", postponed after " .. M.plural(alarm.tries, "attempt") or ""
  local time, schedule = M.clock(alarm.at), ""
  if alarm.cron then -- whose zone may differ from the node's
    time = ("%s %s"):format(time, os.date("%Z", math.floor(alarm.at / 1000)))
    schedule = (", repeats at '%s' in %s"):format(alarm.cron, alarm.zone)
  end

  local cause = alarm.cause and "; last error: " .. M.line(alarm.cause, 160) or ""
  return ("alarm %s at %s%s%s%s"):format(M.name(alarm.name), time, tries, schedule, cause)
end

--- "box-1@10.0.0.1:4369" -> "box-1"
---@param node string
function M.short(node) return (node:gsub("@.*", "")) end

--- Returns " on box-1" to follow a child's status, or ", last on box-1" if the child has no process.
---@param child { status: string, node?: string }
function M.place(child)
  if not child.node then return "" end
  local gone = child.status == "pending" or child.status == "stopped" or child.status == "restarting"
  return (gone and ", last on " or " on ") .. M.short(child.node)
end

--- Truncates a string to at most `most` bytes, without splitting a UTF-8 character.
---@param text string
---@param most integer
function M.cut(text, most)
  local least = math.max(most - 3, 0)
  while most > least and text:find("^[\x80-\xbf]", most + 1) do
    most = most - 1
  end
  return text:sub(1, most)
end

local function join_lines(spaces) return spaces:find("\n", 1, true) and " " or spaces end

local READ_BYTES = 16384 -- `line` with a limit looks at no more than this

--- Converts a value to a single line without ASCII control characters.
---@param value any
---@param most? integer the maximum length in bytes
function M.line(value, most)
  local whole = tostring(value)
  local part = most and M.cut(whole, math.max(most, READ_BYTES)) or whole
  local text = part:gsub("%s%s+", join_lines):gsub("%c", " ")
  if most and (#text > most or #part < #whole) then text = M.cut(text, most - 3) .. "..." end
  return text
end

--- Escapes invalid UTF-8, and control characters other than tab and newline. Ids and exit reasons may come
--- from a client, and must not be able to control the operator's terminal or produce invalid JSON.
M.printable = core.printable

--- Encodes a value as one line of JSON. Invalid UTF-8 is replaced with U+FFFD.
---@param value any
function M.json(value) return M.printable(core.json_encode_lossy(value), true) .. "\n" end

--- Escapes a name so that it can be printed within one line.
---@param name any
function M.name(name)
  local shown = M.printable(tostring(name))
  return shown:find("\n", 1, true) and shown:gsub("\n", "\\n") or shown
end

--- Quotes a path as one shell word, for a suggested command. Ids may come from a client, and operators paste
--- these commands into a shell.
---@param path string
---@return string
function M.quoted(path)
  if path:find "^[%w_][%w_@%%+=:,./#~-]*$" then return path end
  if M.name(path) ~= path or path:find "\t" then
    return "$'" .. path:gsub("[^%w/]", function(byte) return ("\\x%02x"):format(byte:byte()) end) .. "'"
  end
  return "'" .. path:gsub("'", [['\'']]) .. "'"
end

--- Formats rows as aligned columns. The columns whose indexes are in the set `right` are right-aligned.
---@param rows any[][]
---@param right? table<integer, boolean>
---@return string
function M.columns(rows, right)
  local widths, names, count = {}, {}, 0 -- `names` has the cells of all rows
  for _, row in ipairs(rows) do
    for i, cell in ipairs(row) do
      count = count + 1
      names[count] = M.name(cell)
      widths[i] = math.max(widths[i] or 0, #names[count])
    end
  end

  local lines, at = buffer.new(), 0
  for _, row in ipairs(rows) do
    local owed = 0 -- spaces that are written only if a cell follows, so that no line ends with padding
    for i in ipairs(row) do
      at = at + 1
      local name = names[at]
      local padding = widths[i] - #name
      if name == "" then
        owed = owed + padding + 2
      elseif right and right[i] then
        lines:put((" "):rep(owed + padding), name)
        owed = 2
      else
        lines:put((" "):rep(owed), name)
        owed = padding + 2
      end
    end
    lines:put "\n"
  end
  return lines:get()
end

--- Formats an exit reason or an error. For a supervisor that has given up, the result includes the exit
--- reason of the child that made it give up.
---@param reason any
function M.reason(reason)
  if type(reason) ~= "table" then return tostring(reason) end
  if reason.code == "max_restarts_exceeded" and reason.cause ~= nil then
    -- If the child is itself a supervisor that has given up, do not repeat "max_restarts_exceeded".
    local cause = M.cause(reason.cause):gsub("^max_restarts_exceeded: ", "")
    return "max_restarts_exceeded: " .. cause
  end
  if reason.message or reason.code then return M.reason(reason.message or reason.code) end
  if reason.cause ~= nil then return M.reason(reason.cause) end
  local ok, shown = pcall(core.json_encode_lossy, reason)
  return ok and shown or "?"
end

--- Like `reason`, but unwraps `child_start_failed` errors. Use it in a line that already names the child.
---@param reason any
function M.cause(reason)
  while type(reason) == "table" and reason.code == "child_start_failed" and reason.cause ~= nil do
    reason = reason.cause
  end
  return M.reason(reason)
end

--- Returns a clause about the next start of a root that has given up, or "" if none is planned.
---@param retry? table the field of an ended root; see inspect/queries/supervisors.lua
function M.next_attempt(retry)
  if not retry then return "" end
  if retry.state == "cancelled" then return "; stopped manually at " .. M.clock(retry.at) end
  if retry.state == "starting" then return "; it is starting again" end

  local clause = "; next attempt in " .. M.duration(retry.in_ms)
  if not retry.failure then return clause end
  return ("%s; the last one failed: %s"):format(clause, M.line(M.cause(retry.failure), 80))
end

return M
