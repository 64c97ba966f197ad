--- map.lua - replies with what lies at a position.

return {
  init = function() return {} end,
  handle_call = function(x) return x % 3 == 0 and "a coin" or "grass" end,
}
