--- clerk.lua - makes a mistake whenever it is asked.

return {
  durable = { "sold" },
  init = function() return { sold = 0 } end,
  handle_cast = function(sold, clerk) clerk.sold = sold end,
  handle_call = function(price) return price.tariff.kwh end,
}
