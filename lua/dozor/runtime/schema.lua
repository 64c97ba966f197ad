--- schema.lua - validates decoded JSON against a subset of JSON Schema (draft 2020-12). Each keyword that is
--- supported has its standard meaning, and any other keyword is an error.

local core = require "dozor.core"
local check = require "dozor.check"
local util = require "dozor.runtime.util"

local M = {}

local error_meta = debug.getregistry()["dozor.error"]

local MAX_DEPTH = 32 -- also stops a schema that contains itself
local SHOWN_KEY_BYTES = 64

local TYPES = {
  array = "an array",
  boolean = "a boolean",
  integer = "an integer",
  null = "null",
  number = "a number",
  object = "an object",
  string = "a string",
}

--- The keywords that constrain only one type of value.
local APPLIES_TO = {
  additionalProperties = "object",
  exclusiveMaximum = "number",
  exclusiveMinimum = "number",
  items = "array",
  maxItems = "array",
  maxLength = "string",
  maximum = "number",
  minItems = "array",
  minLength = "string",
  minimum = "number",
  properties = "object",
  required = "object",
}
local KEYWORDS = util.append({ "type", "enum" }, util.sorted_keys(APPLIES_TO))

local function is_finite(value) return type(value) == "number" and value - value == 0 end

--- A list that has been sent in a message keeps its metatable only if it is empty.
local function type_of(value)
  if value == core.json_null then return "null" end
  if type(value) ~= "table" then return type(value) end
  return (value[1] ~= nil or getmetatable(value) == core.json_list) and "array" or "object"
end

-- ------------------------------------------------------------------------------------------------ schemas --

local function is_type_name(value) return TYPES[value] ~= nil end

local function is_string(value) return type(value) == "string" end

local function is_scalar(value)
  return is_string(value) or is_finite(value) or type(value) == "boolean" or value == core.json_null
end

local function check_list(argument, expected, list, is_item, min_count)
  if type(list) ~= "table" or #list < min_count then check.fail(argument, expected, list) end
  for key, item in pairs(list) do
    if not util.is_integer(key, 1, #list) then check.fail(argument, expected, list) end
    if not is_item(item) then check.fail(argument, expected, item) end
  end
end

--- Sets `rule.types`, and `rule.type_text` for error messages.
local function compile_type(rule, at)
  local names = is_string(rule.type) and { rule.type } or rule.type
  local expected = ("one of %s, or a list of those"):format(table.concat(util.sorted_keys(TYPES), ", "))
  check_list(at .. ".type", expected, names, is_type_name, 1)
  local texts = {}
  for i, name in ipairs(names) do
    texts[i] = TYPES[name]
  end
  rule.types = util.set_of(names)
  rule.type_text = table.concat(texts, " or ")
end

local function check_keyword(rule, keyword, at)
  local kind, value, types = APPLIES_TO[keyword], rule[keyword], rule.types
  if types and not (types[kind] or kind == "number" and types.integer) then
    check.fail(at, ("absent, because it applies only to %s"):format(TYPES[kind]), value)
  end
  if kind == "number" and not is_finite(value) then check.fail(at, "a number", value) end
  local is_count = keyword:find "Length$" or keyword:find "Items$"
  if is_count and not util.is_integer(value, 0) then check.fail(at, "an integer >= 0", value) end
  if keyword == "required" then check_list(at, "a list of field names", value, is_string, 0) end
end

local compile

local function compile_properties(properties, at, depth)
  local expected = "a table that maps field names to schemas"
  if type(properties) ~= "table" then check.fail(at, expected, properties) end
  local rules = {}
  for name, schema in pairs(properties) do
    if not is_string(name) then check.fail(at, expected, properties) end
    rules[name] = compile(schema, at .. "." .. name, depth)
  end
  return rules
end

--- Returns a rule: a checked copy of the schema, with the fields that `compile_type` adds.
function compile(schema, at, depth)
  if type(schema) == "boolean" then return schema end
  if type(schema) ~= "table" then check.fail(at, "a schema (a table or a boolean)", schema) end
  if depth > MAX_DEPTH then check.fail(at, ("nested at most %d levels deep"):format(MAX_DEPTH), schema) end
  local rule = util.merge({}, check.options(at, schema, KEYWORDS))
  if rule.type ~= nil then compile_type(rule, at) end
  if rule.enum ~= nil then
    check_list(at .. ".enum", "a list of strings, numbers, booleans or null", rule.enum, is_scalar, 1)
  end
  for keyword in pairs(APPLIES_TO) do
    if rule[keyword] ~= nil then check_keyword(rule, keyword, at .. "." .. keyword) end
  end
  if rule.properties ~= nil then
    rule.properties = compile_properties(rule.properties, at .. ".properties", depth + 1)
  end
  for _, keyword in ipairs { "items", "additionalProperties" } do
    if rule[keyword] ~= nil then rule[keyword] = compile(rule[keyword], at .. "." .. keyword, depth + 1) end
  end
  return rule
end

-- ------------------------------------------------------------------------------------------------- values --

--- The functions below return nil for a valid value. Otherwise they return the problem, and the path from the
--- value to the invalid field, such as ".seats[0]".
local problem_of
local PROBLEM_BY_TYPE = {}

local function counted(count, noun) return ("%d %s%s"):format(count, noun, count == 1 and "" or "s") end

local function size_problem(size, min, max, noun)
  if min and size < min then return "must have at least " .. counted(min, noun) end
  if max and size > max then return "must have at most " .. counted(max, noun) end
end

function PROBLEM_BY_TYPE.number(rule, value)
  local text = core.json_encode
  if not is_finite(value) then return "is out of range" end -- 1e999 is decoded as infinity
  if rule.minimum and value < rule.minimum then return "must be at least " .. text(rule.minimum) end
  if rule.maximum and value > rule.maximum then return "must be at most " .. text(rule.maximum) end
  local above, below = rule.exclusiveMinimum, rule.exclusiveMaximum
  if above and value <= above then return "must be greater than " .. text(above) end
  if below and value >= below then return "must be less than " .. text(below) end
end

--- Lengths count characters. Without the check of the encoding, any number of continuation bytes would pass.
function PROBLEM_BY_TYPE.string(rule, value)
  local length = #value
  if value:find "[\128-\255]" then
    if not pcall(core.json_encode, value) then return "must be valid UTF-8" end
    length = #value:gsub("[\128-\191]+", "")
  end
  return size_problem(length, rule.minLength, rule.maxLength, "character")
end

function PROBLEM_BY_TYPE.array(rule, list)
  local wrong_size = size_problem(#list, rule.minItems, rule.maxItems, "item")
  if wrong_size or rule.items == nil then return wrong_size end
  for i, item in ipairs(list) do
    local problem, path = problem_of(rule.items, item)
    if problem then return problem, ("[%d]%s"):format(i - 1, path or "") end
  end
end

--- The keys are sorted, so that the same body always gets the same response.
function PROBLEM_BY_TYPE.object(rule, object)
  for _, name in ipairs(rule.required or {}) do
    if object[name] == nil then return "is required", "." .. name end
  end
  for _, name in ipairs(util.sorted_keys(object)) do
    local field_rule = rule.properties and rule.properties[name]
    if field_rule == nil then field_rule = rule.additionalProperties end
    local problem, path = problem_of(field_rule, object[name])
    if problem then return problem, "." .. name:sub(1, SHOWN_KEY_BYTES) .. (path or "") end
  end
end

local function enum_problem(allowed, value)
  for _, each in ipairs(allowed) do
    if value == each then return nil end
  end
  return "must be one of " .. core.json_encode_lossy(allowed)
end

function problem_of(rule, value)
  if rule == nil or rule == true then return nil end
  if rule == false then return "is not allowed" end
  local kind, types = type_of(value), rule.types
  if types and not (types[kind] or types.integer and util.is_integer(value, -math.huge)) then
    return "must be " .. rule.type_text
  end
  local not_listed = rule.enum and enum_problem(rule.enum, value)
  if not_listed or not PROBLEM_BY_TYPE[kind] then return not_listed end
  return PROBLEM_BY_TYPE[kind](rule, value)
end

--- Returns a function that checks a value against the schema. It returns nothing for a valid value, and
--- otherwise an `invalid_input` error. Raises `bad_argument` for an invalid schema.
---@param schema dozor.Schema|boolean
---@param argument string the schema's name in errors
---@param subject string the value's name in errors, such as "the request body"
---@return fun(value: any): dozor.Error?
function M.checker(schema, argument, subject)
  local rule = compile(schema, argument, 1)
  return function(value)
    local problem, path = problem_of(rule, value)
    if not problem then return nil end
    local field = path and path:gsub("^%.", "")
    local message = ("%s %s"):format(field or subject, problem)
    return setmetatable({ code = "invalid_input", message = message, field = field }, error_meta)
  end
end

return M
