-- backlog-many-receivers: 1,000,000 durable messages wait for 100,000 sleeping receivers.
local receivers = require("bench").scaled(tonumber((...)))(100000)
require("backlog").messages(10 * receivers, receivers)
