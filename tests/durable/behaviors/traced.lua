--- An entity for trace_test.lua, which records the trace of each turn.

local core = require "dozor.core"
local dozor = require "dozor"

local Traced = { seen = {} }

function Traced:get() return self.seen end

function Traced:note(name) self.seen[name] = core.trace_id() or false end

function Traced:note_later(name) dozor.set_alarm("later", 1000, { note = name }) end

function Traced:pass(id) dozor.queue("traced", id):note "passed" end

function Traced:fail_once(name, delivery)
  if delivery.attempt == 1 then error "a planned crash" end
  self:note(name)
end

function Traced:sleep(ms) dozor.sleep(ms) end

function Traced:crash()
  dozor.log.info "about to crash"
  error "a planned crash"
end

function Traced:refuse() return dozor.reject "no" end

function Traced:fetch(request) dozor.http.request(request) end

return dozor.entity(Traced, { history = {} })
