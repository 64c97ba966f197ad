--- classes.lua - a class for each of the usual Lua idioms. `new[idiom](content)` makes an object with the field `content`.

-- The class is its own `__index` from the start.
local Point = { default = "point" }
Point.__index = Point
function Point:method() return "a point" end

-- As in "Programming in Lua", only the constructor makes the class its own `__index`.
local Account = { default = "account" }
function Account:new(object)
  self.__index = self
  return setmetatable(object, self)
end
function Account:method() return "an account" end

-- Loading this module runs the constructor of `Base`, but not that of its subclass.
local Base = { default = "base", new = Account.new }
function Base:method() return "a kind of " .. self.default end
local Derived = Base:new { default = "derived" }

-- Not even the parent has an `__index` until the constructor of its subclass runs.
local Animal = { default = "animal", new = Account.new }
function Animal:method() return "an animal" end
local Dog = setmetatable({}, Animal)
function Dog:new(object)
  self.__index = self
  return setmetatable(Animal:new(object), self)
end

local Square = setmetatable({ default = "square" }, { __index = Point })
Square.__index = Square

-- Each object has a metatable of its own.
local Prototype = { default = "prototype" }
function Prototype:method() return "a copy" end

local Sealed = { default = "sealed", __metatable = "protected" }
Sealed.__index = Sealed
function Sealed:method() return "a sealed object" end

local Vault = { default = "vault", __metatable = "protected", new = Account.new }
function Vault:method() return "a vault" end

-- A set's keys are data, so it must not inherit the fields of its metatable.
local Set = { default = "a member that nobody has added" }
function Set.__call() return "a set" end

local function zero() return 0 end

local new = {}
function new.own_index(content) return setmetatable({ content = content }, Point) end
function new.index_in_constructor(content) return Account:new { content = content } end
function new.subclass(content) return setmetatable({ content = content }, Square) end
function new.subclass_in_constructor(content) return Derived:new { content = content } end
function new.parent_in_constructor(content) return Dog:new { content = content } end
function new.own_metatable(content) return setmetatable({ content = content }, { __index = Prototype }) end
function new.protected(content) return setmetatable({ content = content }, Sealed) end
function new.protected_in_constructor(content) return Vault:new { content = content } end
function new.set(content) return setmetatable({ content = content }, Set) end
function new.default_values(content) return setmetatable({ content = content }, { __index = zero }) end

return { new = new }
