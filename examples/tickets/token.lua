--- token.lua - signed tokens of the form USER.EXPIRY.SIGNATURE, which are valid for a day.

local crypto = require("dozor").crypto

local SECRET = os.getenv "TICKETS_SECRET" or ""

local M = {}

--- Raises an error unless the secret is long enough.
function M.check_secret()
  if #SECRET < 32 then
    error("set TICKETS_SECRET to at least 32 random characters: openssl rand -hex 32", 0)
  end
end

local function sign(text)
  M.check_secret()
  return crypto.base64url_encode(crypto.hmac_sha256(SECRET, text))
end

--- Without a user, the token belongs to a new guest.
function M.issue(user)
  local text = ("%s.%d"):format(user or crypto.hex_encode(crypto.random_bytes(12)), os.time() + 24 * 3600)
  return text .. "." .. sign(text)
end

--- Returns the user of an Authorization header, or nil if its token is missing, forged or expired.
function M.verify(header)
  local text, user, expiry, signature = (header or ""):match "^Bearer ((%w+)%.(%d+))%.(.+)$"
  if text and crypto.equal(signature, sign(text)) and tonumber(expiry) > os.time() then return user end
end

return M
