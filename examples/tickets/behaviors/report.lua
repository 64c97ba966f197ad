--- report.lua - every night, mails the number of orders that were paid on the previous day (UTC).

local dozor = require "dozor"
local services = require "services"

local DAY = 24 * 3600

---@class (exact) jobs
local Report = {}

--- If this raises an error, dozor runs it again.
function Report:send()
  local midnight = math.floor(os.time() / DAY) * DAY
  local date = os.date("!%Y-%m-%d", midnight - DAY)
  local paid = dozor.count("orders", { { "paid_at", ">=", midnight - DAY }, { "paid_at", "<", midnight } })
  services.mail("admin@example.org", ("Orders paid on %s: %d"):format(date, paid), "report-" .. date)
end

local function schedule() dozor.set_alarm("send", { cron = "0 3 * * *", zone = "UTC" }) end

return dozor.entity(Report, { init = schedule })
