--- journal.lua - collects strings. "take" returns and clears them.

return {
  init = function() return {} end,
  handle_call = function(entry, entries)
    if entry == "take" then return table.concat(entries, " "), {} end
    entries[#entries + 1] = entry
    return true, entries
  end,
}
