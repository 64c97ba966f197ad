--- clerk.lua - a durable child whose handle_call crashes on a message without `tariff`.

return {
  durable = { "sold" },
  init = function() return { sold = 0 } end,
  handle_cast = function(sold, clerk) clerk.sold = sold end,
  handle_call = function(price) return price.tariff.kwh end,
}
