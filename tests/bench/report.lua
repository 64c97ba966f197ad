--- report.lua - presents results: as lines on the terminal, as results.json, and as the tables and the chart of the docs.
local chart = require "chart"
local dozor = require "dozor"
local rows = require "rows"
local shell = require "shell"

local M = {}

local here = arg[0]:match "^(.*)/[^/]*$" or "."
local RESULTS, ROOT = here .. "/results.json", here .. "/../../"

local function sorted_keys(map)
  local keys = {}
  for key in pairs(map) do keys[#keys + 1] = key end
  table.sort(keys)
  return keys
end

local function summary(samples)
  if not samples then return nil end
  local list = { unpack(samples) }
  table.sort(list)
  local middle = (#list + 1) / 2
  return { median = (list[math.floor(middle)] + list[math.ceil(middle)]) / 2, min = list[1], max = list[#list] }
end

--- Returns dozor's result, the rival's result, and how many times better dozor's is. Each is nil if it was not measured.
local function evaluate(row, results, other_build)
  local trial = results.trials[row.trial] or {}
  local ours = summary(trial.dozor and trial.dozor[row.figure])
  local rival = trial[other_build or row.rival]
  local theirs = summary(rival and rival[not other_build and row.theirs or row.figure])
  if theirs then theirs.pool = rival[row.figure .. "_pool"] end
  if not (ours and theirs and ours.median > 0 and theirs.median > 0) then return ours, theirs end
  local ratio = ours.median / theirs.median
  return ours, theirs, (row.unit == "/s" or row.unit == "x") and ratio or 1 / ratio
end

--- Returns the geometric mean of the ratios of all rows of a section, and how many of those rows dozor loses.
--- Returns nil unless every row has a ratio.
local function geometric_mean(section, results)
  local product, lost = 1, 0
  for _, row in ipairs(section) do
    local _, _, ratio = evaluate(row, results)
    if not ratio then return nil end
    product = product * ratio
    if ratio < 1 then lost = lost + 1 end
  end
  return product ^ (1 / #section), lost
end

--- Formats a number with three significant digits and thousands separators.
local function number(value)
  value = tonumber(("%.3g"):format(value))
  if value < 1000 then return ("%g"):format(value) end
  return (("%d"):format(value):reverse():gsub("%d%d%d", "%0,"):reverse():gsub("^,", ""))
end

local SUFFIXES = { ["/s"] = "/s", x = "x", us = " µs" }

local function amount(figure, unit)
  return figure and number(figure.median) .. (SUFFIXES[unit] or " " .. unit) or "not measured"
end

local function pool_of(figure) return figure and figure.pool and ", pool of " .. figure.pool or "" end

local function with_range(figure, unit)
  if not figure or figure.min == figure.max then return amount(figure, unit) .. pool_of(figure) end
  local range = (" (%s–%s)"):format(number(figure.min), number(figure.max))
  return amount(figure, unit) .. range .. pool_of(figure)
end

local function times(ratio)
  if not ratio then return "" end
  return (ratio >= 10 and "%.0fx" or ratio >= 1 and "%.1fx" or ratio >= 0.1 and "%.2fx" or "%.2gx"):format(ratio)
end

--- Formats the change from the other build's figure: its median and its range over the pairs of runs.
local function change(row, results, other_build)
  local trial = results.trials[row.trial]
  local percents = {}
  for run, ours in ipairs(trial.dozor[row.figure]) do
    local theirs = trial[other_build][row.figure][run]
    if theirs <= 0 then return "" end
    percents[run] = (ours / theirs - 1) * 100
  end
  local found = summary(percents)
  return ("; change %+.0f %% (%+.0f to %+.0f)"):format(found.median, found.min, found.max)
end

--- Formats one row for the terminal.
function M.line(row, results, other_build)
  local ours, theirs, ratio = evaluate(row, results, other_build)
  local line = ("%-22s %-56s %s"):format(row.id, row.name, with_range(ours, row.unit))
  if not theirs then return line end
  line = ("%s; %s %s; %s"):format(line, other_build or row.rival, with_range(theirs, row.unit), times(ratio))
  return other_build and line .. change(row, results, other_build) or line
end

local function markdown(head, body)
  local lines = { "| " .. table.concat(head, " | ") .. " |", ("|---"):rep(#head) .. "|" }
  for _, cells in ipairs(body) do lines[#lines + 1] = "| " .. table.concat(cells, " | ") .. " |" end
  return table.concat(lines, "\n")
end

local function ratio_cell(ratio) return ratio and ratio < 1 and "**" .. times(ratio) .. "**" or times(ratio) end

--- Builds a table with a column for each rival. It shows only medians, so that it stays narrow.
local function side_by_side_table(section, results)
  local body = {}
  for _, row in ipairs(section) do
    local ours, theirs, ratio = evaluate(row, results)
    if row.rival == section.rivals[1] then body[#body + 1] = { "`" .. row.id .. "`", row.name, amount(ours, row.unit) } end
    local cell = amount(theirs, row.unit) .. (ratio and " (" .. ratio_cell(ratio) .. ")" or "")
    table.insert(body[#body], cell .. pool_of(theirs))
  end
  return markdown({ "row", "measure", "dozor", unpack(section.rivals) }, body)
end

--- Builds a table in which the rows with the same id share a line.
local function columns_table(section, results)
  local body = {}
  for i, row in ipairs(section) do
    if (i - 1) % #section.columns == 0 then body[#body + 1] = { "`" .. row.id .. "`", row.title } end
    table.insert(body[#body], amount(evaluate(row, results), row.unit))
  end
  return markdown({ "row", "operation", unpack(section.columns) }, body)
end

local function section_table(section, results)
  if section.columns then return columns_table(section, results) end
  if section.rivals then return side_by_side_table(section, results) end
  local body, rival, is_mixed = {}, section[1].rival, false
  for _, row in ipairs(section) do is_mixed = is_mixed or row.rival ~= rival end
  for i, row in ipairs(section) do
    local ours, theirs, ratio = evaluate(row, results)
    body[i] = { "`" .. row.id .. "`", row.name, with_range(ours, row.unit) }
    if rival then
      body[i][4] = (is_mixed and row.rival .. ": " or "") .. with_range(theirs, row.unit)
      body[i][5] = ratio_cell(ratio)
    end
  end
  if section.mean then body[#body + 1] = { "", "geometric mean", "", "", ratio_cell((geometric_mean(section, results))) } end
  return markdown({ "row", "measure", "dozor", is_mixed and "rival" or rival, rival and "ratio" }, body)
end

--- Returns the rows that appear in the chart.
local function highlights(results)
  local list = {}
  for _, row in ipairs(rows.all) do
    local _, _, ratio = evaluate(row, results)
    if row.short and ratio then
      list[#list + 1] = { name = row.short, rival = row.rival, ratio = ratio, label = times(ratio) }
    end
  end
  return list
end

local function setting(results, names)
  local versions = {}
  for _, name in ipairs(names) do
    local version = results.versions[name] -- "A + B" has the version "1 + 2"
    versions[#versions + 1] = version and (name .. " " .. version):gsub("^(%S+) %+ (%S+) (%S+) %+", "%1 %3 with %2")
  end
  local text = ("Measured on %s, on %s, with %d runs of each benchmark.\nVersions: %s."):format(
    results.date, results.machine, results.runs, table.concat(versions, ", "))
  if results.scale == 1 then return text end
  return "**Placeholders: these figures come from a shortened test run, and say nothing about speed.**\n" .. text
end

--- Replaces the text between <!-- bench:NAME --> and <!-- /bench --> with blocks[NAME].
local function fill(path, blocks)
  local text = assert(shell.read(ROOT .. path))
  for name, block in pairs(blocks) do
    local marker, count = "<!-- bench:" .. name .. " -->"
    text, count = text:gsub(marker:gsub("%p", "%%%0") .. ".-<!%-%- /bench %-%->", function()
      return marker .. "\n\n" .. block .. "\n\n<!-- /bench -->"
    end)
    assert(count == 1, ("%s must contain %s and <!-- /bench --> once"):format(path, marker))
  end
  shell.write(ROOT .. path, text)
end

local README_ROWS = {
  ["service-write"] = true, ["service-write-latency"] = true, ["call-map"] = true, ["actors-create"] = true,
  ["process-memory"] = true, ["restart-rate"] = true, ["remote-latency"] = true,
}

--- Builds the README's table from README_ROWS, and from each section that has a `mean`, which is the title of its line.
local function readme_table(results)
  local body = {}
  for _, section in ipairs(rows.sections) do
    local mean, lost = geometric_mean(section, results)
    if section.mean and mean then
      body[#body + 1] = { section.mean:format(#section, lost), "", section[1].rival, times(mean) }
    end
    for _, row in ipairs(section) do
      local ours, theirs, ratio = evaluate(row, results)
      if README_ROWS[row.id] and row.short and ratio then
        body[#body + 1] = { row.short, amount(ours, row.unit), row.rival .. ": " .. amount(theirs, row.unit), times(ratio) }
      end
    end
  end
  return markdown({ "", "dozor", "rival", "ratio" }, body)
end

local function has_results(section, results)
  for _, row in ipairs(section) do
    if evaluate(row, results) then return true end
  end
  return false
end

--- Returns a sentence, after `separator`, if the section was measured on another machine than the rest. Otherwise returns "".
local function remark(separator, subject, section, results)
  local origin = (results.elsewhere or {})[section[1].trial]
  if not origin then return "" end
  return ("%s%s were measured on %s, on %s."):format(separator, subject, origin.date, origin.machine)
end

--- Regenerates the tables and the chart from results.json. A table of which it has no row stays as it is.
function M.render()
  local results = dozor.json.decode((assert(shell.read(RESULTS), RESULTS .. " does not exist")))
  local blocks = { setting = setting(results, sorted_keys(results.versions)) }
  local versions = setting(results, { "Node.js + pg", "OTP", "PostgreSQL" })
  for _, section in ipairs(rows.sections) do
    if has_results(section, results) then
      blocks[section.name] = section_table(section, results) .. remark("\n\n", "These rows", section, results)
    end
    if section.mean then versions = versions .. remark("\n", "The actor benchmarks", section, results) end
  end

  fill("docs/look-up/performance.md", blocks)
  fill("README.md", { summary = readme_table(results) .. "\n\n" .. versions })
  shell.write(ROOT .. "docs/look-up/performance.svg", chart.draw(highlights(results)))
end

--- Encodes JSON with sorted keys and one list on each line, so that two results can be compared with diff.
local function encode(value, indent)
  if type(value) == "number" then return ("%.7g"):format(value) end
  if type(value) ~= "table" then return dozor.json.encode(value) end
  local parts = {}
  for i, item in ipairs(value) do parts[i] = encode(item) end
  if parts[1] then return "[" .. table.concat(parts, ", ") .. "]" end
  for i, key in ipairs(sorted_keys(value)) do
    parts[i] = ('%s  "%s": %s'):format(indent, key, encode(value[key], indent .. "  "))
  end
  return "{\n" .. table.concat(parts, ",\n") .. "\n" .. indent .. "}"
end

local function read_results()
  local text = shell.read(RESULTS)
  return text and dozor.json.decode(text)
end

--- Returns a row that was not chosen, although its table has one that was.
local function find_omitted_row(chosen)
  local is_chosen = {}
  for _, row in ipairs(chosen) do is_chosen[row.trial] = true end

  for _, section in ipairs(rows.sections) do
    local has_chosen, omitted = false, nil
    for _, row in ipairs(section) do
      if is_chosen[row.trial] then has_chosen = true else omitted = row end
    end
    if has_chosen and omitted then return omitted end
  end
end

--- Returns the reason why the results of the chosen rows cannot be added to results.json, if there is one. All rows must
--- have the same settings, and the rows of one table must come from one machine.
function M.conflict(results, chosen)
  local earlier = read_results() or results
  local omitted = find_omitted_row(chosen)
  local origin = omitted and (earlier.elsewhere or {})[omitted.trial] or earlier
  if omitted and origin.machine ~= results.machine then
    local text = "%s was measured on %s, and this run is on %s; publish its whole table"
    return text:format(omitted.id, origin.machine, results.machine)
  end

  for what, pair in pairs {
    runs = { earlier.runs, results.runs },
    scale = { earlier.scale, results.scale },
    PostgreSQL = { earlier.versions.PostgreSQL, results.versions.PostgreSQL },
  } do
    if pair[1] and pair[2] and pair[1] ~= pair[2] then
      local text = "results.json has %s %s, and this run %s; publish all rows, without --only"
      return text:format(what, pair[1], pair[2])
    end
  end
end

--- Notes the date and the machine of each new trial, unless the machine is that of the last complete run.
local function note_origins(results, earlier)
  local is_elsewhere = results.machine ~= earlier.machine
  results.elsewhere = earlier.elsewhere or {}
  for name in pairs(results.trials) do
    results.elsewhere[name] = is_elsewhere and { date = results.date, machine = results.machine } or nil
  end

  if is_elsewhere then
    results.date, results.machine, results.load_average = earlier.date, earlier.machine, earlier.load_average
  end
end

--- Adds the earlier trials that did not run now, without the figures of a rival whose version has changed.
local function merge(results, earlier)
  for name, version in pairs(earlier.versions) do
    results.versions[name] = results.versions[name] or version
  end
  for name, trial in pairs(earlier.trials) do
    for rival in pairs(results.trials[name] and {} or trial) do
      if results.versions[rival] ~= earlier.versions[rival] then
        print(("removed: %s %s from the trial %s; run it again"):format(rival, earlier.versions[rival], name))
        trial[rival] = nil
      end
    end
    results.trials[name] = results.trials[name] or trial
  end
end

---@param is_partial boolean keep the other trials of results.json
function M.publish(results, is_partial)
  local earlier = is_partial and read_results()
  if earlier then
    note_origins(results, earlier)
    merge(results, earlier)
  end
  shell.write(RESULTS, encode(results, "") .. "\n")
  M.render()
end

return M
