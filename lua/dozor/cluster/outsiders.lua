--- outsiders.lua - keeps a node that has shared supervisors in an SQLite file from looking for *outsiders*:
--- nodes that its config does not list on this machine, and which therefore cannot use that file. An outsider
--- may run its own copy of every shared child, and the two nodes would notice only when they meet. Outsiders
--- may still connect to the node, as clients do.
---
--- A node looks for outsiders in one of two ways:
---   - With `dns_discovery` or `cluster.connect`. These and shared supervisors exclude each other, and
---     whichever comes second is refused.
---   - Through its config, its seeds or `expect_nodes`; core/cli/node_config.c finds those. They may be
---     workers that save nothing, so the node only warns if the user has named the store or it exists.

local core = require "dozor.core"
local errors = require "dozor.runtime.errors"
local log = require "dozor.log"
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

--- Notes that this node looks for outsiders. Raises `invalid_config` if it has a shared supervisor on SQLite.
---@param cause string how it looks for them
function M.note_search(cause)
  if M.shares_local_file() then refuse("invalid_config", cause) end
  runtime_settings.fixed("outsider_search", function() return cause end)
end

--- Notes that a shared supervisor starts on an SQLite file. Raises `invalid_spec` if it must not.
---@param is_configured boolean the supervisor is one of the config's, and not a script's
function M.note_shared_supervisor(is_configured)
  local search = runtime_settings.fixed "outsider_search"
  if search then refuse("invalid_spec", search) end

  local outsider = core.configured_start and core.unpack(core.configured_start).outsider -- see cli/boot.h
  if outsider and outsider.is_listed and is_configured then refuse("invalid_spec", outsider.cause) end
  if outsider and outsider.is_store_accidental then
    refuse("invalid_spec", outsider.cause, ", or pass --store dozor-state if the other nodes save nothing")
  end

  runtime_settings.fixed("shares_local_file", function()
    local text = "the shared supervisors use a local file; if other nodes start them too, each runs its own "
      .. "copy of every child, so give all nodes one store (postgresql://...)"
    if outsider then log.warn(text, { cause = outsider.cause }) end
    return true
  end)
end

return M
