-- backlog-one-receiver: 1,000,000 durable messages wait for one receiver.
require("backlog").messages(require("bench").scaled(tonumber((...)))(1000000), 1)
