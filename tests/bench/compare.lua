--- compare.lua WORK [OPTION...] - runs the trials that the chosen rows need. See ./compare for the options.
local dozor = require "dozor"
local report = require "report"
local rows = require "rows"
local shell = require "shell"
local trials = require "trials"

local QUICK_SCALE = 0.02

local function fail(message)
  io.stderr:write("compare: ", message, "\n")
  os.exit(2)
end

local function read_options()
  local options, i = { runs = 3, scale = 1 }, 2
  local function value()
    i = i + 1
    return arg[i] or fail(arg[i - 1] .. " needs a value")
  end
  while arg[i] do
    if arg[i] == "--quick" then options.runs, options.scale = 1, QUICK_SCALE
    elseif arg[i] == "--runs" then options.runs = tonumber(value():match "^[1-9]%d*$") or fail "--runs takes a positive integer"
    elseif arg[i] == "--scale" then options.scale = tonumber(value()) or 0
    elseif arg[i] == "--only" then options.only = (options.only or "") .. "," .. value()
    elseif arg[i] == "--against" then options.against = value()
    elseif arg[i] == "--publish" then options.publish = true
    elseif arg[i] == "--render" then options.render = true
    else fail(("unknown option %s; use --only, --runs, --scale, --quick, --against, --publish or --render"):format(arg[i])) end
    i = i + 1
  end
  if not (options.scale >= QUICK_SCALE and options.scale <= 1) then fail "--scale takes a number from 0.02 to 1" end
  if options.against and not shell.try { options.against, "--version" } then
    fail(("--against takes a dozor program, but %s cannot be run"):format(options.against))
  end
  options.against = options.against and (dozor.uv.fs_realpath(options.against) or options.against)
  if options.publish and options.against then fail "--publish cannot be combined with --against" end
  return options
end

--- Returns "json" for wide-json, "" for wide, and nil for a word that stands for no rows of wide/run.
local function wide_prefix(word) return word == "wide" and "" or word:match "^wide%-(.+)" end

local function choose_rows(options)
  local wanted, chosen = {}, {}
  for word in (options.only or ""):gmatch "[^,]+" do
    local is_known = wide_prefix(word) ~= nil
    for _, row in ipairs(rows.all) do
      if row.id == word or row.id:match "^%w+" == word then wanted[row], is_known = true, true end
    end
    if not is_known then fail("there is no row " .. word .. "; tests/bench/rows.lua lists them") end
  end
  for _, row in ipairs(rows.all) do
    if wanted[row] or not options.only then chosen[#chosen + 1] = row end
  end
  return chosen
end

local function output_of(command)
  local output = shell.try { "sh", "-c", "exec 2>/dev/null; " .. command }
  return output and output:match "[^\n]+"
end

--- Each command prints a version, and fails if that program is not installed.
local VERSIONS = {
  ["Node.js"] = "node -p process.versions.node",
  ["Node.js + pg"] = [[node -p 'require("pg"), process.versions.node + " + " + require("pg/package.json").version']],
  DBOS = [[node -p 'require("pg"), require("@dbos-inc/dbos-sdk"), require(path.join(
    require.resolve("@dbos-inc/dbos-sdk"), "../../../package.json")).version']],
  Restate = [[node -p 'require("@restatedev/restate-server/package.json").version + " with SDK "
    + require("@restatedev/restate-sdk/package.json").version']],
  workerd = [[node -p 'require("workerd").version']],
  OTP = [[erl -noshell -eval '{ok, V} = file:read_file(filename:join([code:root_dir(), releases,
    erlang:system_info(otp_release), "OTP_VERSION"])), io:put_chars(V), halt().']],
  nginx = "nginx -v 2>&1 | grep -o 'nginx/[0-9.]*' | cut -d/ -f2",
  ["blocking LuaSocket"] = ([['%s' run /dev/stdin <<END
print((require "socket")._VERSION:match "%%S+$")
END]]):format(dozor.uv.exepath()),
}

local versions, missing = {}, {}

local function is_available(name, options)
  if not versions[name] and not missing[name] then
    local version
    if name == "PostgreSQL" then
      version = trials.postgres_version()
    else
      version = output_of(VERSIONS[name])
    end
    missing[name] = not version and "is not installed" or trials.obstacle(name, options.scale)
    versions[name] = not missing[name] and version or nil
    if missing[name] then print(("left out: %s %s"):format(name, missing[name])) end
  end
  return not missing[name]
end

--- Returns dozor and every available rival that a row of this trial refers to.
local function contenders_of(trial, options)
  local list, seen = { { name = "dozor", dozor = dozor.uv.exepath() } }, {}
  if options.against then
    return { list[1], { name = "other build", dozor = options.against } }
  end
  for _, row in ipairs(rows.all) do
    if row.trial == trial and row.rival and not seen[row.rival] and is_available(row.rival, options) then
      list[#list + 1], seen[row.rival] = { name = row.rival }, true
    end
  end
  return list
end

--- Leaves out the contenders that cannot run this trial, and says why.
local function able_contenders(name, options)
  local able, find_obstacle = {}, rows.trials[name].obstacle
  for _, contender in ipairs(contenders_of(name, options)) do
    local obstacle = find_obstacle and find_obstacle(contender)
    if obstacle then print(("left out of %s: %s, because %s"):format(name, contender.name, obstacle)) end
    if not obstacle then table.insert(able, contender) end
  end
  return able
end

--- Returns samples[contender][figure], a list with one value for each run. FIGURE_pool is a number.
local function run_trial(name, options)
  local trial, samples = rows.trials[name], {}
  local contenders = able_contenders(name, options)
  if not contenders[1] then return nil end

  local runs_once = trial.is_slow and not options.against -- one pair cannot show a change of 10 %
  for run = 1, runs_once and 1 or options.runs do
    for i = 1, #contenders do
      local contender = contenders[run % 2 == 1 and i or #contenders + 1 - i] -- nobody is always first
      local figures, lists = trial.run(contender, options.scale), samples[contender.name] or {}
      samples[contender.name] = lists
      for _, row in ipairs(rows.all) do
        local figure = not contender.dozor and row.theirs or row.figure
        if row.trial == name and (contender.dozor or row.rival == contender.name) then
          lists[figure] = lists[figure] or {}
          lists[figure][run] = assert(figures[figure], contender.name .. " did not report " .. figure)
          lists[figure .. "_pool"] = figures[figure .. "_pool"] -- the same in every run
        end
      end
    end
  end
  return samples
end

--- Runs the chosen rows of wide/run, which prints a table of its own. Returns false if one fails.
local function run_wide(options)
  local prefixes = {}
  for word in (options.only or "wide"):gmatch "[^,]+" do prefixes[#prefixes + 1] = wide_prefix(word) end
  if not prefixes[1] then return true end
  if not output_of "command -v python3" then
    print "left out: the wide rows need python3"
    return true
  end

  io.stdout:flush()
  return shell.pass {
    "env", "DOZOR=" .. dozor.uv.exepath(), "AGAINST=" .. (options.against or ""), "ROUNDS=" .. options.runs,
    "SCALE=" .. options.scale, "ROUND_S=" .. 0.15 * options.scale, "wide/run", unpack(prefixes),
  }
end

local function main(options)
  local results = {
    machine = ("%d cores (%s)"):format(dozor.uv.available_parallelism(), dozor.uv.cpu_info()[1].model),
    date = os.date "!%Y-%m-%d",
    load_average = dozor.uv.loadavg(),
    runs = options.runs,
    scale = options.scale,
    versions = versions,
    trials = {},
  }
  if options.publish and options.only then
    is_available("PostgreSQL", options) -- finds its version
    local conflict = report.conflict(results, choose_rows(options))
    if conflict then fail(conflict) end
  end
  local tried, failures = {}, 0
  local shown = {}
  for _, row in ipairs(choose_rows(options)) do
    if not tried[row.trial] and (not rows.trials[row.trial].needs_postgres or is_available("PostgreSQL", options)) then
      local ok, samples = pcall(run_trial, row.trial, options)
      tried[row.trial], results.trials[row.trial] = true, ok and samples or nil
      if not ok then
        failures = failures + 1
        print(("FAILED: %s: %s"):format(row.trial, tostring(samples)))
      end
    end
    local adds_nothing = shown[row.id .. row.name] and (options.against or missing[row.rival]) -- it differs only in its rival
    if results.trials[row.trial] and not adds_nothing then print(report.line(row, results, options.against and "other build")) end
    shown[row.id .. row.name] = true
  end
  if options.publish then report.publish(results, options.only ~= nil) end
  return run_wide(options) and failures == 0 and 0 or 1
end

local options = read_options()

-- In the repository's root, an older build would load this tree's folder behaviors/ instead of its own built-in behaviours.
assert(dozor.uv.chdir(arg[0]:match "^(.*)/"))

if options.render then report.render() end
dozor.shutdown(options.render and 0 or main(options))
