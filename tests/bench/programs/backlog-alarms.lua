-- backlog-alarms: 100,000 sleeping children each have an overdue alarm.
require("backlog").alarms(require("bench").scaled(tonumber((...)))(100000))
