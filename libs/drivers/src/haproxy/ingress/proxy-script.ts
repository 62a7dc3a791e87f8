/** The Lua actions of the proxy. A request without options runs one only while it has no target. `route-maps.ts` has the formats. */
import { FLAGS, LOGGED_MAX, PRIVATE_SUBNETS, ROUTES_MAP, SHARE_OF_PROJECT, TARGETS_MAP } from './config-words.js';
import { rangesText } from './route-handling.js';

/** Of one visitor for one route, in a minute. */
const WRONG_PASSWORDS_MAX = 100;

const COMMON = String.raw`local routes = Map.new("${ROUTES_MAP}", Map._beg)
local targets = Map.new("${TARGETS_MAP}", Map._str)

local function unhex(text)
  return (text:gsub("..", function(pair) return string.char(tonumber(pair, 16)) end))
end

local function wildcard_of(name)
  return (name:gsub("^[^.]+", "*"))
end

local function options_of(id)
  local prefix, redirect, ranges, users, headers = (targets:lookup("options." .. id) or ""):match("^(%x*)|(%x*)|([^|]*)|([^|]*)|([^|]*)$")
  if prefix then return { prefix = unhex(prefix), redirect = unhex(redirect), ranges = ranges, users = users, headers = headers } end
end

local function address_of(txn)
  return ((txn:get_var("txn.address") or ""):gsub("^00000000000000000000FFFF", ""))
end

local function is_within(txn, ranges, is_exact)
  local address = address_of(txn)
  for low, high in ranges:gmatch("(%x+)-(%x+)") do
    if #low == #address and low <= address and address <= high and (low == high or not is_exact) then return true end
  end
  return false
end

-- Counts events in the present minute. A full table starts again.
local counts, count_keys, count_minute = {}, 0, 0
local function counted(key, step)
  local minute = core.now().sec // 60
  if minute ~= count_minute or count_keys > 50000 then counts, count_keys, count_minute = {}, 0, minute end
  if step > 0 and not counts[key] then count_keys = count_keys + 1 end
  if step > 0 then counts[key] = (counts[key] or 0) + step end
  return counts[key] or 0
end
`;

/** A relayed request pauses first, because its sender may have older maps, or newer ones. */
const WAIT = String.raw`local PAUSE_MS, WAIT_S = 50, 20

local function choose(id, kind, count, failed)
  local first, fallback = math.random(math.max(count, 1)), nil
  for step = 1, count do
    local target = targets:lookup((first + step) % count .. kind .. id)
    if target and target:match("^[^|]+") ~= failed then return target end
    fallback = fallback or target
  end
  return fallback
end

local function await_target(txn, find_route, only_own, failed)
  local limit = core.now().sec + WAIT_S
  while true do
    local id, count, own, deadline = (find_route() or ""):match("^(%x+)|(%d+)|(%d+)|(%d+)")
    if id ~= txn:get_var("txn.id") then return end
    local target = choose(id, only_own and ".own." or ".any.", tonumber(only_own and own or count), failed)
    -- core.now() does not follow a step of the clock, but the daemon's deadline does.
    local is_over = core.now().sec >= limit or (count == "0" and txn.f:date() >= tonumber(deadline))
    if is_over and not only_own then target = target or targets:lookup("last." .. id) end
    if target then txn:set_var("txn.to", target) end
    if target or is_over then return end
    core.msleep(PAUSE_MS)
  end
end

core.register_action("wait", { "http-req" }, function(txn)
  local name = txn:get_var("txn.host") .. (txn:get_var("txn.path") or "") .. "/"
  local failed = (txn:get_var("sess.failed") or ""):gsub("^::ffff:", "")
  if failed == "" and txn:get_var("sess.member") then core.msleep(PAUSE_MS) end
  await_target(txn, function() return routes:lookup(name) or routes:lookup(wildcard_of(name)) or routes:lookup("*/") end, false, failed)
end)
`;

/** Servers differ in how they read a path, so one that any of them could take for that of a locked route is refused. */
const ADMIT = String.raw`local function is_ambiguous(txn, id)
  local host = txn:get_var("txn.host")
  local names = {}
  local has_own_route = routes:lookup(host .. txn:get_var("txn.path") .. "/")
  for _, name in ipairs(has_own_route and { host } or { host, wildcard_of(host) }) do
    if targets:lookup("host." .. name) == "locked" then names[#names + 1] = name end
  end
  if #names == 0 then return false end
  local path = txn:get_var("txn.path"):gsub("%%(%x%x)", unhex):lower():gsub("\\", "/"):gsub(";[^/]*", "")
  if path:find("%c") then return true end
  local segments = {}
  for segment in path:gmatch("[^/]+") do
    if segment == ".." then return true end
    if segment ~= "." then segments[#segments + 1] = segment .. "/" end
  end
  for _, name in ipairs(names) do
    local other, lock = (routes:lookup("^" .. name .. "/" .. table.concat(segments)) or ""):match("^(%x+)|(%a+)$")
    if other then return other ~= id and lock == "locked" end
  end
  return false
end

local function has_password(txn, users)
  local user, password = txn.f:http_auth_user(), txn.f:http_auth_pass()
  for name, salt, digest in users:gmatch("(%x+):(%x+):(%x+)") do
    if unhex(name) == user and password and txn.c:sha2(password .. unhex(salt), 256) == unhex(digest) then return true end
  end
  return false
end

local function refusal_of(txn, id, options)
  if options.ranges ~= "" and not is_within(txn, options.ranges) then return "stranger" end
  -- A tunnel in a private subnet brings visitors from anywhere. Only a list that has its very address means it.
  local is_masked = txn:get_var("txn.masked") and is_within(txn, "${rangesText(PRIVATE_SUBNETS)}")
  if options.ranges ~= "" and is_masked and not is_within(txn, options.ranges, true) then return "masked" end
  if options.users == "" then return end
  if not (txn.f:req_fhdr("authorization") or ""):lower():find("^basic ") then return "login" end
  -- An IPv6 visitor has a whole subnet.
  local visitor = id .. address_of(txn):sub(1, 16)
  if counted(visitor, 0) >= ${WRONG_PASSWORDS_MAX} then return "guessing" end
  if has_password(txn, options.users) then return end
  counted(visitor, 1)
  return "login"
end

-- Relative links of a page need the slash after a stripped path.
local function lacks_slash(txn, options)
  return options.prefix ~= "" and txn:get_var("txn.path") == options.prefix and txn.f:method() == "GET"
    and (txn.f:req_fhdr("accept") or ""):find("text/html", 1, true)
end

core.register_action("admit", { "http-req" }, function(txn)
  local id = txn:get_var("txn.id")
  local answer = is_ambiguous(txn, id) and "ambiguous" or nil
  local options = options_of(id)
  if not answer and txn:get_var("txn.flags"):find("${FLAGS.scripted}") then
    if not options then return end
    answer = not txn:get_var("txn.trial") and refusal_of(txn, id, options)
      or ((options.redirect ~= "" or lacks_slash(txn, options)) and "redirect")
  end
  if answer then txn:set_var("txn.answer", answer) else txn:unset_var("txn.answer") end
end)
`;

const CHANGE = String.raw`local function answer(txn, options, reply)
  for name, value in options.headers:gmatch("(%x+):(%x+)") do reply:add_header(unhex(name), unhex(value)) end
  txn:done(reply)
end

-- The bare host leads to the target as it was written.
local function redirected(path, options)
  local target, rest = options.redirect, path:sub(#options.prefix + 1)
  if target == "" then return path .. "/" end
  if target:find("/$") then return target .. rest:sub(2) end
  return path == "/" and target:find("//.*/") and target or target .. rest
end

core.register_action("redirect", { "http-req" }, function(txn)
  local options = options_of(txn:get_var("txn.id"))
  if not options then return end
  local path, query = txn.f:pathq():match("^([^?]*)(.*)$")
  local reply = txn:reply({ status = 308 })
  reply:add_header("location", redirected(path, options) .. query)
  answer(txn, options, reply)
end)

core.register_action("login", { "http-req" }, function(txn)
  local options = options_of(txn:get_var("txn.id"))
  if not options then return end
  local reply = txn:reply({ status = 401, body = txn.f:method() == "HEAD" and "" or "This route needs a password.\n" })
  reply:add_header("www-authenticate", 'Basic realm="Route", charset="UTF-8"')
  reply:add_header("content-type", "text/plain")
  reply:add_header("cache-control", "no-store")
  answer(txn, options, reply)
end)

core.register_action("change-request", { "http-req" }, function(txn)
  local options = options_of(txn:get_var("txn.id"))
  if not options then return end
  if options.users ~= "" then txn.http:req_del_header("authorization") end
  if options.prefix == "" then return end
  txn.http:req_set_path("/" .. txn:get_var("txn.path"):sub(#options.prefix + 2))
  txn.http:req_set_header("x-forwarded-prefix", options.prefix)
end)

-- A backend that does not know its prefix redirects to paths outside its route.
local function with_prefix(txn, location, prefix)
  local origin, host, path = location:match("^(https?://([^/:]+):?%d*)(/.*)$")
  if not origin then origin, path = "", location end
  local is_own = (host == nil or host:lower() == txn:get_var("txn.host")) and path:find("^/") and not path:find("^//")
  if not is_own or (path:gsub("[?#].*", "") .. "/"):sub(1, #prefix + 1) == prefix .. "/" then return location end
  return origin .. prefix .. path
end

core.register_action("change-response", { "http-res" }, function(txn)
  local options = options_of(txn:get_var("txn.id"))
  if not options then return end
  local location = options.prefix ~= "" and txn.f:res_fhdr("location")
  if location then txn.http:res_set_header("location", with_prefix(txn, location, options.prefix)) end
  for name in options.headers:gmatch("(%x+):") do txn.http:res_del_header(unhex(name)) end
  for name, value in options.headers:gmatch("(%x+):(%x+)") do txn.http:res_add_header(unhex(name), unhex(value)) end
end)
`;

/** A name without a route of its own, or of its wildcard, has the default route. A project can begin only so many waits in a minute. */
const PASS = String.raw`local function route_of_name(host)
  for _, name in ipairs({ host, wildcard_of(host) }) do
    local route = routes:lookup(name .. "/")
    if route or targets:lookup("host." .. name) then return route end
  end
  return routes:lookup("*/")
end

local function may_pass(txn, id, flags)
  if flags:find("${FLAGS.privateVisitors}") then return is_within(txn, "${rangesText(PRIVATE_SUBNETS)}") end
  if flags:find("${FLAGS.localVisitors}") then return txn:get_var("sess.member") or txn.f:src_is_local() == true or txn.f:src_is_local() == 1 end
  local options = flags:find("${FLAGS.scripted}") and options_of(id)
  return not flags:find("${FLAGS.scripted}") or (options and is_within(txn, options.ranges))
end

core.register_action("pass", { "tcp-req" }, function(txn)
  local host = (txn:get_var("txn.host") or ""):match("^[%w_.-]+$") or "*"
  local id, all, own, project, flags = (route_of_name(host) or ""):match("^(%x+)|(%d+)|(%d+)|%d+|(%d+)|([^|]*)|")
  if not id or not flags:find("${FLAGS.passthrough}") then return end
  local is_relayed = txn:get_var("sess.member") ~= nil
  txn:set_var("txn.flags", flags)
  txn:set_var("txn.id", id)
  txn:set_var("txn.name", host)
  if not is_relayed and counted(id, 1) <= ${6 * LOGGED_MAX} then txn:set_loglevel(core.notice) end
  if not may_pass(txn, id, flags) then return end
  if (is_relayed and own or all) == "0" and counted("waits " .. project, 1) > ${SHARE_OF_PROJECT} then return end
  await_target(txn, function() return route_of_name(host) end, is_relayed, "")
end)
`;

export const PROXY_SCRIPT = [COMMON, WAIT, ADMIT, CHANGE, PASS].join('\n');
