--- main.lua - runs each subject's `fill` or `check`, as the variable PHASE says. See ../old_store.sh.
--- The first stable release runs this folder too, so its files may use only what that version has.
local dozor = require "dozor"
local supervisors = require "supervisors"
local work = require "work"

local phase = os.getenv "PHASE"

if os.getenv "COMMAND" == "run" then -- under `dozor up`, the config has started them
  for _, spec in ipairs(supervisors.shared) do
    dozor.supervisor.start_shared(spec)
  end
  dozor.supervisor.start(supervisors.tree)
end

require("states")[phase]()
require("workflows")[phase]()
work[phase]()

if phase == "fill" then
  print "the store is filled"
else
  print "only the delayed message is left"
  work.check_delayed_message()
  print "everything is right"
end
