--- notes_config.lua - makes its node report a version of a config's file.
return { init = function(digest) require("dozor.runtime.release.sources").note_file("cluster.lua", digest) return {} end }
