--- command.lua - runs the node's side of a command in the calling process, without a control socket.

local dozor = require "dozor"
local serve = require "dozor.control.serve"
local text = require "dozor.control.text"

--- Returns the command's exit code and its output. Raises its error, such as a refusal.
---@param name string
---@param ... string its arguments; an option is "--NAME" or "--NAME=VALUE"
return function(name, ...)
  local client = { command = name, words = {}, options = {} }
  for _, word in ipairs { ... } do
    local option, value = word:match "^%-%-([^=]+)=?(.*)"
    if option then
      client.options[option] = value == "" or value
    else
      table.insert(client.words, word)
    end
  end

  local output = {}
  function client.out(...) table.insert(output, text.format(...)) end
  function client.json(value) client.out(text.json(value)) end
  function client.audit() end
  function client.read() dozor.sleep "infinity" end -- the client sends nothing, and never disconnects
  client.err = client.out

  return serve.run(client), table.concat(output)
end
