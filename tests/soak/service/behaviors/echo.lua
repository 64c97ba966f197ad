-- Replies with the message.
return { init = function() return {} end, handle_call = function(message) return message end }
