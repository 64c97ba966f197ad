--- frames.lua - the protocol of the control socket. A frame consists of a letter (its kind), the length of
--- the payload in decimal, a newline, and the payload.
---
--- From the node:
---   n     sent on connect: the ids of the cluster's nodes, its own first, each followed by a space;
---         `dozor dashboard` repeats it as a heartbeat
---   b     sent instead of `n` if the node is stopping and accepts no more commands
---   d     sent instead of `n` if the node lacks the file descriptors, or the thread, for a command
---   o, e  text for standard output and for standard error
---   x     the exit code in decimal; always the last frame
---   p     a prompt, which requests a line of input
---   c     the reply to a `c`: the text to insert, a newline, and the candidates
--- From the client:
---   q     the request: the command, its options, "--" and its arguments, each followed by a zero byte
---   l     a line of input
---   z     the end of the input
---   c     a completion request: the text before the cursor
---   i     Ctrl-C, for a command with `handles_interrupt`

local M = {}

---@param kind string
---@param bytes string
---@return string
function M.pack(kind, bytes) return ("%s%d\n%s"):format(kind, #bytes, bytes) end

--- Parses the first frame in `text`. Returns its kind, its payload and the remaining text. Returns nil if the
--- frame is incomplete, and false if it is malformed or longer than `most` bytes.
---@param text string
---@param most integer
---@return string|false|nil kind
---@return string? bytes
---@return string? rest
function M.first(text, most)
  local kind, length, from = text:match "^(%a)(%d+)\n()"
  if not kind then
    local is_malformed = text:find "^[^%a]" or text:find "^%a[^%d]"
    if is_malformed or #text > 12 then return false end
    return nil
  end

  if tonumber(length) > most then return false end
  if #text - from + 1 < tonumber(length) then return nil end
  return kind, text:sub(from, from + length - 1), text:sub(from + length)
end

return M
