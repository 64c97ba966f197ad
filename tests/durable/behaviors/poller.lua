--- Replies with the argument of its start.
return { init = function(url) return url end, handle_call = function(_, url) return url end }
