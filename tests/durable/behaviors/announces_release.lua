--- announces_release.lua - sets a labelled gauge while its file is loading.

require("dozor").metrics.gauge("release", { labels = { "id" } }):set(1, { id = "1.0" })

return { init = function() return {} end }
