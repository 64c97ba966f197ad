-- A process whose code no row edits.
return { init = function() return {} end }
