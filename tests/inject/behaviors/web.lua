return { init = function() return {} end, handle_call = function(request) return request.json end }
