--- schema.lua - validates Lua values against a subset of JSON Schema (draft 2020-12). Each keyword that is
--- supported has its standard meaning, and any other keyword is an error. This module checks schemas and
--- words the errors, and core/vm/lib/schema.c decides whether a value is valid.

local core = require "dozor.core"
local check = require "dozor.check"
local errors = require "dozor.runtime.errors"
local spelling = require "dozor.runtime.spelling"
local util = require "dozor.runtime.util"

local M = {}

local MAX_DEPTH = 32 -- also stops a schema that contains itself
local MAX_INTEGER = 2 ^ 53 - 1 -- larger integers may have been rounded (RFC 7493, section 2.2)
local SHOWN_KEY_BYTES = 64
local MAX_TYPO_CANDIDATES = 32 -- bounds the cost of a suggestion for a hostile object

local null, find_fault = core.json_null, core.schema_fault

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
  format = "string",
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
local KEYWORDS = util.append({ "type", "enum", "description" }, util.sorted_keys(APPLIES_TO))

local function is_finite(value) return type(value) == "number" and value - value == 0 end

-- ------------------------------------------------------------------------------------------------ schemas --

local function is_type_name(value) return TYPES[value] ~= nil end

local function is_string(value) return type(value) == "string" end

local function is_scalar(value)
  return is_string(value) or is_finite(value) or type(value) == "boolean" or rawequal(value, null)
end

local function check_list(argument, expected, list, is_item, min_count)
  check.list(argument, list, expected)
  if #list < min_count then check.fail(argument, expected, list) end
  for _, item in ipairs(list) do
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
  if keyword == "format" and value ~= "entity-id" then check.fail(at, '"entity-id"', value) end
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

local function expects_list(rule)
  if rule.types then return rule.types.array and not rule.types.object end
  return rule.items ~= nil or rule.minItems ~= nil or rule.maxItems ~= nil
end

--- Returns a rule: a checked copy of the schema, with `expects_list`, the set `allowed` for an enum, and the
--- fields that `compile_type` and `core.schema_prepare` add.
function compile(schema, at, depth)
  if type(schema) == "boolean" then return schema end
  if type(schema) ~= "table" then check.fail(at, "a schema (a table or a boolean)", schema) end
  if depth > MAX_DEPTH then check.fail(at, ("nested at most %d levels deep"):format(MAX_DEPTH), schema) end

  -- `schema_prepare` replaces the first item, which is fastest to read from the array part.
  local rule = util.merge({ false }, check.options(at, schema, KEYWORDS))
  if rule.type ~= nil then compile_type(rule, at) end
  if rule.enum ~= nil then
    check_list(at .. ".enum", "a list of strings, numbers, booleans or null", rule.enum, is_scalar, 1)
    rule.allowed = util.set_of(rule.enum)
  end

  if rule.description ~= nil then check.text(at .. ".description", rule.description) end
  for keyword in pairs(APPLIES_TO) do
    if rule[keyword] ~= nil then check_keyword(rule, keyword, at .. "." .. keyword) end
  end

  if rule.properties ~= nil then
    rule.properties = compile_properties(rule.properties, at .. ".properties", depth + 1)
  end
  for _, keyword in ipairs { "items", "additionalProperties" } do
    if rule[keyword] ~= nil then rule[keyword] = compile(rule[keyword], at .. "." .. keyword, depth + 1) end
  end

  rule.expects_list = expects_list(rule)
  core.schema_prepare(rule)
  return rule
end

-- ------------------------------------------------------------------------------------------------- values --

local function count_text(count, noun) return ("%d %s%s"):format(count, noun, count == 1 and "" or "s") end

local function path_segment(name) return "." .. name:sub(1, SHOWN_KEY_BYTES) end

--- Looks for a misspelt field. Returns a field of the object that the schema does not name, and the absent
--- field for which it was probably meant. Returns nil if there is no such pair.
---@param wanted string[] the names that may have been meant
local function find_typo(rule, object, wanted)
  local known = util.merge(util.set_of(rule.required or {}), rule.properties)
  local absent, unknown = {}, {}
  for _, name in ipairs(wanted) do
    if rawget(object, name) == nil and known[name] then absent[#absent + 1] = name end
  end

  for name in next, object do
    if known[name] == nil then unknown[#unknown + 1] = name end
    if #unknown > MAX_TYPO_CANDIDATES then return nil end
  end
  table.sort(unknown)

  for _, typo in ipairs(unknown) do
    local meant = spelling.suggestion(typo, absent)
    if meant then return typo, meant end
  end
end

--- If the rule forbids additional fields and the object has a misspelt field, returns the problem and the
--- path of that field.
local function typo_problem(rule, object)
  if rule.additionalProperties ~= false or not rule.properties then return nil end
  local typo, meant = find_typo(rule, object, util.sorted_keys(rule.properties))
  if typo then return ("is not allowed; did you mean '%s'?"):format(meant), path_segment(typo) end
end

local function missing_problem(rule, object, name)
  local problem, path = typo_problem(rule, object)
  if problem then return problem, path end

  local typo = find_typo(rule, object, { name })
  if typo then return ("is required; did you mean it instead of '%s'?"):format(typo), path_segment(name) end
  return "is required", path_segment(name)
end

local function foreign_problem(rule, value)
  local what = "a " .. type(value)
  if type(value) == "table" then what = "a table with holes, or with keys that are not all strings" end
  return ("must be %s, not %s"):format(rule.type_text or "a JSON value", what)
end

--- Returns the problem with a value whose JSON type the rule does not allow.
local function type_problem(rule, value)
  local types, is_too_large = rule.types, false
  if type(value) == "number" then
    is_too_large = types.integer and value % 1 == 0
  elseif is_string(value) and (types.integer or types.number) and value:find "^%-?%d+$" then
    -- The JSON decoder returns an integer beyond 2^53 as a string of its digits.
    is_too_large = math.abs(tonumber(value) or math.huge) > MAX_INTEGER
  end

  if not is_too_large then return "must be " .. rule.type_text end
  local text = "must be %s; an integer outside the range from -%d to %d would lose digits"
  return text:format(rule.type_text, MAX_INTEGER, MAX_INTEGER)
end

--- By fault: its problem. A table has the words before the keyword's limit, and the limit's unit.
local PROBLEMS = {
  exclusiveMaximum = { "must be less than" },
  exclusiveMinimum = { "must be greater than" },
  forbidden = "is not allowed",
  format = "must have 1 to 255 bytes, and no NUL byte",
  infinite = "is out of range", -- 1e999 is decoded as infinity
  maxItems = { "must have at most", "item" },
  maxLength = { "must have at most", "character" },
  maximum = { "must be at most" },
  minItems = { "must have at least", "item" },
  minLength = { "must have at least", "character" },
  minimum = { "must be at least" },
  utf8 = "must be valid UTF-8",
}

--- Returns nil for a valid value. Otherwise returns the problem, and the path from the value to the invalid
--- field, such as ".seats[0]".
local function problem_of(rule, value, is_json)
  local fault, key, inner_rule = find_fault(rule, value, is_json)
  if not fault then return nil end

  if fault == "items" then
    local problem, path = problem_of(inner_rule, value[key], is_json)
    return problem, ("[%d]%s"):format(key - 1, path or "")
  elseif fault == "properties" then
    local problem, path = typo_problem(rule, value)
    if problem then return problem, path end
    problem, path = problem_of(inner_rule, value[key], is_json)
    return problem, path_segment(key) .. (path or "")
  end

  if fault == "required" then return missing_problem(rule, value, key) end
  if fault == "foreign" then return foreign_problem(rule, value) end
  if fault == "type" then return type_problem(rule, value) end
  if fault == "enum" then return "must be one of " .. core.json_encode_lossy(rule.enum) end

  local problem = PROBLEMS[fault]
  if is_string(problem) then return problem end
  local limit, unit = rule[fault], problem[2]
  return problem[1] .. " " .. (unit and count_text(limit, unit) or core.format_number(limit))
end

local function error_of(rule, value, is_json, subject)
  local problem, path = problem_of(rule, value, is_json)
  if not problem then return nil end

  local field = path and path:gsub("^%.", "")
  local message = ("%s %s"):format(field or subject, problem)
  return setmetatable({ code = "invalid_input", message = message, field = field }, errors.META)
end

--- Returns a function that checks a value against the schema. It returns nil for a valid value, and
--- otherwise an `invalid_input` error. Raises `bad_argument` for an invalid schema.
---@param schema dozor.Schema|boolean
---@param argument string the schema's name in errors
---@param subject string the value's name in errors, such as "the request body"
---@return fun(value: any): dozor.Error?
function M.checker(schema, argument, subject)
  local rule = compile(schema, argument, 1)
  return function(value) return error_of(rule, value, false, subject) end
end

--- Like `checker`, for decoded JSON, in which `{}` is not a list.
---@param schema dozor.Schema|boolean
---@param argument string
---@param subject string
---@return fun(value: any): dozor.Error?
function M.json_checker(schema, argument, subject)
  local rule = compile(schema, argument, 1)
  return function(value) return error_of(rule, value, true, subject) end
end

local rules = setmetatable({}, { __mode = "k" }) -- by schema

--- Implements `dozor.validate`.
function M.validate(value, schema)
  local rule = rules[schema]
  if rule == nil then
    rule = compile(schema, "schema", 1)
    rules[schema] = rule
  end

  local err = error_of(rule, value, false, "the value")
  if err then return nil, err end
  return true
end

--- Implements `dozor.object`.
function M.object(properties)
  compile_properties(properties, "properties", 2)
  local required = util.sorted_keys(properties)
  return { type = "object", properties = properties, required = required, additionalProperties = false }
end

return M
