-- The fleet counts the updates of its devices, independently of the workflows' own counts. All devices up to `through` have
-- been updated, and so have those in `ahead`.
local dozor = require "dozor"

local Fleet = { begun = 0, finished = 0, through = 0, ahead = {}, peak = 0, by_version = { 0, 0 } }

function Fleet:begin()
  self.begun = self.begun + 1
  self.peak = math.max(self.peak, self.begun - self.finished)
end

function Fleet:finish(update)
  self.finished = self.finished + 1
  self.by_version[update.version] = self.by_version[update.version] + 1
  self.ahead[tostring(update.device)] = true
  while self.ahead[tostring(self.through + 1)] do
    self.through = self.through + 1
    self.ahead[tostring(self.through)] = nil
  end
end

return dozor.entity(Fleet)
