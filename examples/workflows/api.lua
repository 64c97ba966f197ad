--- api.lua - calls an outside service, with the key of a step as the idempotency key. Any error is retried,
--- except a refusal.

local dozor = require "dozor"

local M = {}

function M.post(path, key, json)
  local headers = { ["idempotency-key"] = key }
  local url = "https://api.example.org" .. path
  local response = dozor.http.request { url = url, headers = headers, json = json }
  if response.status == 422 then error { code = "refused", final = true } end
  if response.status ~= 200 then error { code = "unavailable", status = response.status } end
  return response.json
end

return M
