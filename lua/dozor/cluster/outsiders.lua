--- outsiders.lua - keeps a node that has shared supervisors in an SQLite file from looking for *outsiders*:
--- nodes that its config does not list on this machine, and which therefore cannot use that file. An outsider
--- may run its own copy of every shared child, and the two nodes would notice only when they meet. Outsiders
--- may still connect to the node, as clients do.
---
--- A node looks for outsiders in one of two ways:
---   - With `dns_discovery` or `cluster.connect`. These and shared supervisors exclude each other, and
---     whichever comes second is refused.
---   - Through its config, its seeds or `expect_nodes`; core/cli/node_config.c finds those. They may be
---     workers that save nothing, so the node is refused only if its store is a new one.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local runtime_settings = require "dozor.runtime.settings"

local M = { DISCOVERY = "dns_discovery finds nodes that the config does not list" }

local function refuse(code, cause, other_way_out)
  local text = "shared_supervisors need a store that all nodes can reach, but this one is a local file, and "
    .. "%s; set host.store, --store or DOZOR_STORE to a postgresql:// URL%s"
  errors.raise(code, text:format(cause, other_way_out or ""), { field = "store" })
end

--- True if a shared supervisor has started on this node's SQLite file.
---@return boolean
function M.shares_local_file() return runtime_settings.fixed "shares_local_file" ~= nil end

--- Returns how this node looks for outsiders while it runs, or nil.
---@return string?
function M.search() return runtime_settings.fixed "outsider_search" end

--- Notes that this node is going to look for outsiders.
---@param cause string how it looks for them
function M.expect_search(cause)
  runtime_settings.fixed("outsider_search", function() return cause end)
end

--- Notes that this node has created its file without asking any node, as an outsider may have done too.
---@param keep_command string the way out
function M.forbid_search(keep_command)
  runtime_settings.fixed("search_forbidden", function() return keep_command end)
end

--- Notes that this node looks for outsiders. Raises `invalid_config` if it has a shared supervisor on SQLite,
--- or after `forbid_search`.
---@param cause string how it looks for them
function M.note_search(cause)
  if M.shares_local_file() then refuse("invalid_config", cause) end

  local keep_command = runtime_settings.fixed "search_forbidden"
  if keep_command then
    local text = "this node created its SQLite file as the only node, but %s; give all nodes one store "
      .. "(postgresql://...), or run %s on the one machine that saves state, and restart it"
    errors.raise("invalid_config", text:format(cause, keep_command), { field = "store" })
  end
  M.expect_search(cause)
end

--- Raises `invalid_spec` if a shared supervisor must not start on this node's SQLite file.
---@param is_configured boolean the supervisor is one of the config's, and not a script's
---@param keep_command? string the way out, if the store is a new one
function M.check_shared_supervisor(is_configured, keep_command)
  local search = M.search()
  if search then refuse("invalid_spec", search) end

  local outsider = core.configured_start and core.unpack(core.configured_start).outsider -- see cli/boot.h
  if outsider and outsider.is_listed and is_configured then refuse("invalid_spec", outsider.cause) end
  if outsider and keep_command then
    local advice = (", or run %s here if the other nodes save nothing"):format(keep_command)
    refuse("invalid_spec", outsider.cause, advice)
  end
end

--- Notes that a shared supervisor starts on this node's SQLite file.
function M.note_shared_supervisor()
  runtime_settings.fixed("shares_local_file", function() return true end)
end

return M
