--- links.lua ROOT - checks that every relative link in the Markdown files points to a file that exists, and every anchor to
--- a heading in that file. Anchors follow GitHub's rules.

local uv = require("dozor").uv

local function read(path)
  local file = assert(io.open(path))
  local text = file:read "*a"
  file:close()
  return text
end

--- Returns the text with its fenced code blocks replaced by empty lines.
local function without_blocks(text)
  local is_inside = false
  return (text:gsub("[^\n]+", function(line)
    local is_fence = line:find "^%s*```" or line:find "^~~~"
    if is_fence then is_inside = not is_inside end
    if is_fence or is_inside then return "" end
  end))
end

local function anchors_of(text)
  local anchors, counts = {}, {}
  for heading in ("\n" .. without_blocks(text)):gmatch "\n#+ +([^\n]+)" do
    local slug = heading:gsub("%]%b()", ""):lower():gsub("[^%w _\128-\255-]", ""):gsub(" ", "-")
    anchors[counts[slug] and slug .. "-" .. counts[slug] or slug] = true
    counts[slug] = (counts[slug] or 0) + 1
  end
  return anchors
end

--- Returns a message for each broken link in `text`, which is the content of the file `path`.
local function broken_links(path, text)
  local problems, number, anchors = {}, 0, { [""] = anchors_of(text) }
  local function check(target)
    if target:find "^%a[%w+.-]*:" then return end
    local name, anchor = target:match "^([^#]*)#?(.*)"
    local file, problem = path:match "^(.*/)" .. name, nil
    if not uv.fs_stat(file) then
      problem = "no such file"
    elseif anchor ~= "" and (name == "" or name:find "%.md$") then
      anchors[name] = anchors[name] or anchors_of(read(file))
      problem = not anchors[name][anchor] and "no such heading"
    end
    if problem then problems[#problems + 1] = ("%s:%d: %s: %s"):format(path, number, target, problem) end
  end
  for line in (without_blocks(text) .. "\n"):gmatch "(.-)\n" do
    number, line = number + 1, line:gsub("`[^`]*`", "")
    for _, pattern in ipairs { "%]%(([^)%s]+)[^)]*%)", "^%[[^%]]+%]: +(%S+)", '<%a+ [^>]-src="([^"]+)"' } do
      for target in line:gmatch(pattern) do
        check(target)
      end
    end
  end
  return problems
end

local function add_pages(pages, folder, is_recursive)
  for name, kind in uv.fs_scandir_next, assert(uv.fs_scandir(folder)) do
    if name:find "%.md$" then pages[#pages + 1] = folder .. "/" .. name end
    if kind == "directory" and is_recursive then add_pages(pages, folder .. "/" .. name, true) end
  end
end

local root = assert(arg[1], "usage: dozor run links.lua ROOT")

local PLANTED = [[
# A `title`, here
[fine](#a-title-here) [fine](LICENSE) [fine](https://example.com/none) `[code](none)`
[broken](none.md) [broken](#none) [broken](CONTRIBUTING.md#none)
]]
assert(#broken_links(root .. "/planted.md", PLANTED) == 3, "the check must find exactly the planted links")

local pages, count = {}, 0
add_pages(pages, root)
for _, folder in ipairs { "core", "docs", "examples", "lua", "packaging", "tests" } do
  add_pages(pages, root .. "/" .. folder, true)
end
for _, path in ipairs(pages) do
  for _, problem in ipairs(broken_links(path, read(path))) do
    io.stderr:write(problem, "\n")
    count = count + 1
  end
end
print(("%d pages, %d broken links"):format(#pages, count))
os.exit(count == 0 and 0 or 1)
