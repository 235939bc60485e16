-- Builds the sandbox for scripts. Returns two functions: one compiles a script, and one runs it.
--
-- The time limit is checked only between Lua instructions. So the sandbox must not expose a
-- native function whose single call can run much longer than the script's memory limit implies.
local native = ...
local describe, locate = native.describe, native.locate
local error, pcall, rawset, select, tonumber, type = error, pcall, rawset, select, tonumber, type
local floor = math.floor

-- The random generator's state. Like redis.call, KEYS and ARGV, it is reset for each run.
local seed

-- All scripts share globals and libraries, so they get read-only views. Maps a view to its table.
local sealed = {}
local function refuse()
  error("Attempt to modify a readonly table", 2)
end
local function seal(library)
  local view = setmetatable({}, { __index = library, __newindex = refuse, __metatable = false })
  sealed[view] = library
  return view
end

-- A sparse table can report any length, and the table functions loop up to it. So it is capped.
local LENGTH_MAX = 2 ^ 22
local function check(list, position)
  position = tonumber(position) or 0
  if sealed[list] then
    error("Attempt to modify a readonly table", 3)
  elseif type(list) == "table" and #list > LENGTH_MAX or not (position >= -LENGTH_MAX and position <= LENGTH_MAX) then
    error("position out of bounds", 3)
  end
end
local function less(left, right)
  return left < right
end
local insert, remove, sort, unpack, rep = table.insert, table.remove, table.sort, unpack, string.rep
local lists = { concat = table.concat, getn = table.getn, maxn = table.maxn }
function lists.insert(list, ...)
  check(list, select("#", ...) > 1 and ...)
  insert(list, ...)
end
function lists.remove(list, ...)
  check(list, ...)
  return remove(list, ...)
end
function lists.sort(list, order)
  check(list)
  order = order or less
  sort(list, function(left, right)
    return (order(left, right))
  end)
end

string.dump, string.gfind = nil, nil
string.find, string.match, string.gsub = native.find, native.match, native.gsub
function string.gmatch(text, pattern)
  local start = 0
  local function found(next_start, ...)
    start = next_start
    return ...
  end
  return function()
    if start then
      return found(native.next_match(text, pattern, start))
    end
  end
end
function string.rep(text, count)
  return rep(text, text == "" and 0 or count)
end
getmetatable("").__metatable = false

-- Each run gets different random numbers, unless the script sets a seed.
function math.randomseed(number)
  seed = floor(number) % 2147483646 + 1
end
function math.random(low, high)
  seed = seed and seed * 48271 % 2147483647
  local share = seed and (seed - 1) / 2147483646 or native.random()
  if not low then
    return share
  elseif not high then
    low, high = 1, low
  end
  low, high = floor(low), floor(high)
  if low > high then
    error("bad argument to 'random' (interval is empty)", 2)
  end
  return low + floor(share * (high - low + 1))
end

local redis = {
  sha1hex = native.sha1hex, setresp = native.setresp,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x070000,
}
function redis.pcall(...)
  local is_done, reply = pcall(redis.call, ...)
  if is_done then
    return reply
  end
  return { err = describe(reply) }
end
local function reply_of(field, text)
  if type(text) ~= "string" then
    return { err = "ERR wrong number or type of arguments" }
  end
  return { [field] = text }
end
function redis.status_reply(text)
  return reply_of("ok", text)
end
function redis.error_reply(text)
  if type(text) == "string" then
    text = text:gsub("^%-", "")
    text = text:find(" ", 1, true) and text or "ERR " .. text
  end
  return reply_of("err", text)
end
function redis.replicate_commands()
  return true
end
function redis.set_repl(targets)
  if targets ~= redis.REPL_ALL then
    error("all writes of a script are replicated", 2)
  end
end
function redis.log(level, ...)
  local words = {}
  for index = 1, select("#", ...) do
    local word = select(index, ...)
    if type(word) == "string" or type(word) == "number" then
      words[#words + 1] = word
    end
  end
  native.log(tonumber(level) or redis.LOG_DEBUG, table.concat(words, " "))
end

-- Finishes a pcall or xpcall. describe raises again if a limit was exceeded, so none is catchable.
local function caught(handle, is_done, ...)
  if is_done then
    return true, ...
  end
  local failure = describe((...))
  if handle then
    return false, (select(2, caught(nil, pcall(handle, failure))))
  end
  return false, type(failure) == "table" and type(rawget(failure, "err")) == "string" and failure.err or failure
end

local globals = {
  _VERSION = _VERSION, assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs,
  rawequal = rawequal, rawget = rawget, select = select, setmetatable = setmetatable, tonumber = tonumber, tostring = tostring,
  type = type,
  bit = seal(native.bit), cjson = seal(native.cjson), cmsgpack = seal(native.cmsgpack), math = seal(math), redis = seal(redis),
  struct = seal(native.struct),
  string = seal(string), table = seal(lists),
}
-- Iterating over a view yields the contents of its library, but never the writable library itself.
function globals.next(list, key)
  return next(sealed[list] or list, key)
end

function globals.pairs(list)
  if sealed[list] then
    return globals.next, list, nil
  end
  return pairs(list)
end

function lists.foreach(list, visit)
  for key, value in globals.pairs(list) do
    local result = visit(key, value)
    if result ~= nil then
      return result
    end
  end
end

function lists.foreachi(list, visit)
  for index = 1, #list do
    local result = visit(index, rawget(list, index))
    if result ~= nil then
      return result
    end
  end
end

function globals.pcall(...)
  return caught(nil, pcall(...))
end
-- Lua's own xpcall would run the error handler with the time check disabled.
function globals.xpcall(work, handle)
  return caught(handle, pcall(work))
end
function globals.rawset(list, key, value)
  if sealed[list] then
    error("Attempt to modify a readonly table", 2)
  end
  return rawset(list, key, value)
end
function globals.unpack(list, ...)
  local first, last = ...
  check(nil, first)
  check(nil, last)
  -- Arguments and results share 8,000 stack slots, so do not pass omitted arguments as nil.
  return unpack(list, ...)
end
setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})
globals._G = seal(globals)

-- Returns the compiled script, bound to the read-only globals, or an error message.
local function compile(read, name)
  local script, failure = load(read, name)
  return script and setfenv(script, globals._G) or failure
end

return compile, function(script, call, keys, arguments)
  redis.call, seed, globals.KEYS, globals.ARGV = call, nil, keys, arguments
  local is_done, result = xpcall(script, locate)
  redis.call, globals.KEYS, globals.ARGV = nil, false, false
  return is_done, result
end
