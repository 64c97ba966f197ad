--- browser.lua - headless Chromium, driven through ChromeDriver: browser.open(url) -> page
---   run(code, ...)        runs a JavaScript function body with `...` as its `arguments`, and returns the result
---   wait_until(code, ms)  waits until the expression is true; the default limit is two minutes
---   visit(url)
---   in_new_tab(url, fn)   calls fn while a second tab is the current one, and then closes that tab
---   resize(width, height)
---   dark(on)
---   save_picture(path)    saves the visible area as a PNG
---   close()

local dozor = require "dozor"
local ports = require "support.ports"
local wait = require "support.wait"

local LIMIT_MS = 120000 -- the limit for each step; generous, because the machine may be busy
local FLAGS = { "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
  "--disable-sync", "--hide-scrollbars", "--force-device-scale-factor=1" }

local M = {}
local Page = {}
Page.__index = Page

-- --------------------------------------------------------------------------------------------------------- ChromeDriver --

local function find(...)
  for _, name in ipairs { ... } do
    for folder in (os.getenv "PATH" or ""):gmatch "[^:]+" do
      if dozor.uv.fs_access(folder .. "/" .. name, "X") then return folder .. "/" .. name end
    end
  end
end

--- Returns the name of a required program that is not installed, or nil.
function M.missing()
  if not find("chromium", "chromium-browser", "google-chrome") then return "chromium" end
  if not find "chromedriver" then return "chromedriver" end
end

--- Sends one request on a new connection, and returns the value in the response.
local function ask(port, method, path, value)
  local body = value and dozor.json.encode(value) or ""
  local socket, text = dozor.uv.new_tcp(), ""
  local answer = dozor.await(function(done)
    socket:connect("127.0.0.1", port, function(failure)
      if failure then return done(nil) end
      socket:write(("%s %s HTTP/1.1\r\nHost: 127.0.0.1:%d\r\nContent-Type: application/json\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s")
        :format(method, path, port, #body, body))
      socket:read_start(function(_, data)
        text = text .. (data or "")
        local from = select(2, text:find("\r\n\r\n", 1, true))
        local length = tonumber(text:match "[Cc]ontent%-[Ll]ength: *(%d+)")
        if not data or from and length and #text >= from + length then done(from and text:sub(from + 1)) end
      end)
    end)
  end, wait.limit_ms(LIMIT_MS))
  socket:close()
  local result = answer and dozor.json.decode(answer).value
  if type(result) == "table" and result.error then error(("%s: %s"):format(result.error, result.message), 2) end
  return result
end

-- ------------------------------------------------------------------------------------------------------------------- pages --

local function command(page, name, params)
  return ask(page.port, "POST", page.path .. "/goog/cdp/execute", { cmd = name, params = params })
end

---@param url string
---@param prelude? string JavaScript that runs before the page's own scripts
function M.open(url, prelude)
  local port = ports.free()
  local driver = dozor.spawn("program", { { command = { find "chromedriver", "--port=" .. port }, ready = { port = port },
    log_level = "debug" } }, { link = true, timeout_ms = wait.limit_ms(LIMIT_MS) })
  local flags = { unpack(FLAGS) }
  if dozor.uv.getuid() == 0 then flags[#flags + 1] = "--no-sandbox" end -- Chromium does not start as root otherwise
  local session = ask(port, "POST", "/session", { capabilities = { alwaysMatch = { acceptInsecureCerts = true, ["goog:chromeOptions"] = {
    binary = find("chromium", "chromium-browser", "google-chrome"), args = flags } } } })
  local page = setmetatable({ driver = driver, port = port, path = "/session/" .. session.sessionId }, Page)
  page:resize(1280, 900)
  page:dark(false)
  if prelude then command(page, "Page.addScriptToEvaluateOnNewDocument", { source = prelude }) end
  page:visit(url)
  return page
end

function Page:visit(url) ask(self.port, "POST", self.path .. "/url", { url = url }) end

function Page:in_new_tab(url, fn)
  local first = ask(self.port, "GET", self.path .. "/window")
  ask(self.port, "POST", self.path .. "/window", { handle = ask(self.port, "POST", self.path .. "/window/new", { type = "tab" }).handle })
  self:visit(url)
  fn()
  ask(self.port, "DELETE", self.path .. "/window")
  ask(self.port, "POST", self.path .. "/window", { handle = first })
end

function Page:run(code, ...)
  return ask(self.port, "POST", self.path .. "/execute/sync", { script = code, args = dozor.json.list { ... } })
end

---@param limit_ms? number
function Page:wait_until(code, limit_ms)
  local function is_true() return self:run("return !!(" .. code .. ")") == true end
  local function what() return ("%s\nthe page says:\n%s"):format(code, self:run "return document.body.innerText") end
  return wait.wait_until(is_true, { what = what, limit_ms = limit_ms or LIMIT_MS, pause_ms = 50 })
end

function Page:resize(width, height)
  command(self, "Emulation.setDeviceMetricsOverride", { width = width, height = height, deviceScaleFactor = 1, mobile = false })
end

function Page:dark(on)
  command(self, "Emulation.setEmulatedMedia", { features = { { name = "prefers-color-scheme", value = on and "dark" or "light" },
    { name = "prefers-reduced-motion", value = "reduce" } } }) -- rendering animations without a GPU is slow
end

local DIGITS = {}
for i, from in ipairs { "A", "a", "0" } do
  for n = 0, i < 3 and 25 or 9 do DIGITS[from:byte() + n] = (i - 1) * 26 + n end
end
DIGITS[("+"):byte()], DIGITS[("/"):byte()] = 62, 63

local function decode_base64(text)
  local bytes = {}
  for a, b, c, d in text:gmatch "(.)(.)(.)(.)" do
    local n = DIGITS[a:byte()] * 262144 + DIGITS[b:byte()] * 4096 + (DIGITS[c:byte()] or 0) * 64 + (DIGITS[d:byte()] or 0)
    bytes[#bytes + 1] = string.char(math.floor(n / 65536), math.floor(n / 256) % 256, n % 256):sub(1, c == "=" and 1 or d == "=" and 2 or 3)
  end
  return table.concat(bytes)
end

function Page:save_picture(path)
  local file = assert(io.open(path, "wb"))
  file:write(decode_base64(ask(self.port, "GET", self.path .. "/screenshot")))
  file:close()
end

function Page:close()
  pcall(ask, self.port, "DELETE", self.path)
  dozor.stop(self.driver)
end

return M
