--- crypto_spec.lua - dozor.crypto, with the test vectors of RFC 6234, RFC 4231 and RFC 4648.
--- Covers: core/vm/lib/crypto.c core/vm/lib/encoding.c

local dozor = require "dozor"
local crypto = dozor.crypto
local hex = crypto.hex_encode

describe("a hash", function()
  it("matches the SHA-256 vectors of RFC 6234", function()
    equal(hex(crypto.sha256 ""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855")
    equal(hex(crypto.sha256 "abc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad")
    equal(hex(crypto.sha256 "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq"),
      "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1")
    equal(hex(crypto.sha256(("a"):rep(1000000))), "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0")
  end)

  it("matches the HMAC-SHA-256 vectors of RFC 4231", function()
    local long_data = "This is a test using a larger than block-size key and a larger than block-size data. "
      .. "The key needs to be hashed before being used by the HMAC algorithm."
    for _, case in ipairs {
      { ("\x0b"):rep(20), "Hi There", "b0344c61d8db38535ca8afceaf0bf12b881dc200c9833da726e9376c2e32cff7" },
      { "Jefe", "what do ya want for nothing?", "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843" },
      { ("\xaa"):rep(20), ("\xdd"):rep(50), "773ea91e36800e46854db8ebd09181a72959098b3ef8c122d9635514ced565fe" },
      { ("\xaa"):rep(131), "Test Using Larger Than Block-Size Key - Hash Key First",
        "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54" },
      { ("\xaa"):rep(131), long_data, "9b09ffa71b942fcb27635fbcd5b0e944bfdc63644f0713938a7f51535c3a35e2" },
    } do
      equal(hex(crypto.hmac_sha256(case[1], case[2])), case[3])
    end
  end)

  it("does not depend on the previous key", function()
    local of_empty_key = crypto.hmac_sha256("", "data")
    truthy(crypto.hmac_sha256("key", "data") ~= of_empty_key)
    equal(crypto.hmac_sha256("", "data"), of_empty_key)
  end)

  it("accepts an empty key, and does not stop at a NUL byte", function()
    equal(hex(crypto.hmac_sha256("", "")), "b613679a0814d9ec772f95d778c35fc5ff1697c493715653c6c712144292c5ad")
    truthy(crypto.sha256 "a\0b" ~= crypto.sha256 "a\0c")
    truthy(crypto.hmac_sha256("k\0a", "") ~= crypto.hmac_sha256("k\0b", ""))
  end)
end)

describe("an encoding", function()
  it("matches the vectors of RFC 4648 in both directions", function()
    for data, texts in pairs {
      [""] = { hex = "", base64 = "", base64url = "" },
      f = { hex = "66", base64 = "Zg==", base64url = "Zg" },
      fo = { hex = "666f", base64 = "Zm8=", base64url = "Zm8" },
      foo = { hex = "666f6f", base64 = "Zm9v", base64url = "Zm9v" },
      foob = { hex = "666f6f62", base64 = "Zm9vYg==", base64url = "Zm9vYg" },
      fooba = { hex = "666f6f6261", base64 = "Zm9vYmE=", base64url = "Zm9vYmE" },
      foobar = { hex = "666f6f626172", base64 = "Zm9vYmFy", base64url = "Zm9vYmFy" },
      ["\xfb\xff\x00"] = { hex = "fbff00", base64 = "+/8A", base64url = "-_8A" },
    } do
      for name, text in pairs(texts) do
        equal(crypto[name .. "_encode"](data), text)
        equal(crypto[name .. "_decode"](text), data)
      end
    end
    equal(crypto.hex_decode "666F6F", "foo")
  end)

  it("restores every byte value at every offset", function()
    local all = ""
    for code = 0, 255 do all = all .. string.char(code) end
    for _, name in ipairs { "hex", "base64", "base64url" } do
      for from = 1, 3 do equal(crypto[name .. "_decode"](crypto[name .. "_encode"](all:sub(from))), all:sub(from)) end
    end
  end)

  it("refuses every other character at every place of a long text", function()
    for name, invalid in pairs { hex = "%X", base64 = "[^%w+/]", base64url = "[^%w_-]" } do
      local text = crypto[name .. "_encode"](("\0"):rep(48))
      for code = 0, 255 do
        local at = code % (#text - 2) + 1
        for _, place in ipairs { 1, at, #text - 2 } do
          local changed = text:sub(1, place - 1) .. string.char(code) .. text:sub(place + 1)
          equal((pcall(crypto[name .. "_decode"], changed)), not changed:find(invalid))
        end
      end
    end
  end)

  it("decodes only what its encoder could have written", function()
    for name, texts in pairs {
      hex = { "6", "6g", "66 6f", "0x66", "0", "66\0", "66:6f" },
      base64 = { "Zg", "Zg=", "Zg===", "Z===", "====", "Zh==", "Zm9=", "Zg==Zg==", "Zg=a", "Zm9v\n", "Zm 9", "-_8A" },
      base64url = { "Zg==", "Zh", "Zm9", "A", "Zm9vA", "+/8A", "Zm9v\n", "Zm\0v" },
    } do
      for _, text in ipairs(texts) do
        contains(raises("bad_argument", crypto[name .. "_decode"], text).message, "invalid " .. name .. ": ")
      end
    end
    equal(raises("bad_argument", crypto.base64url_decode, "Zm.v").message, "invalid base64url: unexpected character at position 3")
  end)
end)

describe("dozor.crypto", function()
  it("compares all bytes, and the lengths", function()
    equal({ crypto.equal("", ""), crypto.equal("a\0b", "a\0b") }, { true, true })
    equal({ crypto.equal("a\0b", "a\0c"), crypto.equal("ab", "abc"), crypto.equal("abc", "ab") }, { false, false, false })
  end)

  it("returns as many random bytes as requested, and different ones each time", function()
    equal(#crypto.random_bytes(1), 1)
    truthy(crypto.random_bytes(16) ~= crypto.random_bytes(16))
    local bytes = crypto.random_bytes(65536)
    equal(#bytes, 65536)
    for code = 0, 255 do truthy(bytes:find(string.char(code), 1, true), "byte " .. code) end
  end)

  it("names an invalid argument", function()
    rejects("data", "a string", "5", function() local _ = crypto.sha256(5) end)
    rejects("key", "a string", "nil", function() local _ = crypto.hmac_sha256(nil, "") end)
    rejects("b", "a string", "no value", function() local _ = crypto.equal("a") end)
    rejects("data", "a string", "a table", function() local _ = crypto.base64_encode {} end)
    rejects("text", "a string", "no value", function() local _ = crypto.hex_decode() end)
    for _, count in ipairs { 0, -1, 1.5, 65537, 0 / 0, "8" } do
      equal(raises("bad_argument", crypto.random_bytes, count).argument, "count")
    end
  end)
end)
