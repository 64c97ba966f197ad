--- frames.lua - the format on the control socket: a letter, the length as text, a new line, then so many
--- bytes.
---
--- The node's:
---   n     at once: the ids of the nodes in its cluster, its own first, each with a space behind it
---   b     instead of that: the node is stopping, and answers nothing any more
---   o, e  text for standard output, for standard error
---   x     the exit code, as text; the last frame
---   p     the prompt for a line that is to be typed
---   c     the answer to a `c`: what to insert, a new line, the candidates
--- The client's:
---   q     the question: the command, its options, "--", its other words, each ended by a zero byte
---   l     the line that was typed
---   z     there are no more lines
---   c     what stands in front of the cursor, to be completed

local M = {}

---@param kind string
---@param bytes string
---@return string
function M.pack(kind, bytes) return ("%s%d\n%s"):format(kind, #bytes, bytes) end

--- The first whole frame of the text: its letter, its bytes, and the rest of the text. nil if it is
--- incomplete; false if it is malformed or longer than `most` bytes.
---@param text string
---@param most integer
---@return string|false|nil kind
---@return string? bytes
---@return string? rest
function M.first(text, most)
  local kind, length, from = text:match "^(%a)(%d+)\n()"
  if not kind and (#text > 12 or text:find "^[^%a]" or text:find "^%a[^%d]") then return false end
  if not kind then return nil end
  if tonumber(length) > most then return false end
  if #text - from + 1 < tonumber(length) then return nil end
  return kind, text:sub(from, from + length - 1), text:sub(from + length)
end

return M
