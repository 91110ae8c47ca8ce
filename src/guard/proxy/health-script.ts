/**
 * The first part of the proxy's Lua script. It decides when an upstream is checked, and what the results mean.
 *
 * HAProxy's own checks have fixed intervals and no memory, and Lua's sockets are unreliable in 2.6. So the script lets
 * the server of `BACKEND.check` run one check at a time. That check always fails, because HAProxy counts only failed
 * checks, and the script judges the status itself. It publishes what it knows in three places:
 * - the server `app` is up while the process accepts connections
 * - its twin in `BACKEND.up` has a weight while the process is healthy
 * - health.map has the state for the next worker, and sync.ts saves it
 */

/** The pauses between checks, and the failures in a row that take a process out. */
export const checks = { committedMs: 10_000, trialMs: 2_000, doubtMs: 500, startMs: 1_000, fall: 3 };
/** An enabled check runs this often. */
export const checkGridMs = 250;
/** It is shorter than the grid, so the script disables a check before it runs again. */
const tickMs = 100;
/**
 * HAProxy also wakes up for disabled checks, each at its own point of the grid. The kernel may fire the proxy's timers
 * this much later, so that they share a wake-up. Connections and data still wake it at once.
 */
const timerSlackMs = 20;
/** The proxy learns of a crash before the guard reports the next start. Requests wait this long for it. */
const restartMs = 8_000;

/** Whether a value of health.map says that the process `id` has been healthy, and no longer is. */
export function saysTakenOut(value: string, id: string): boolean {
  const [savedId, flags = ''] = value.split('/');
  return savedId === id && flags.includes('w') && !flags.includes('h');
}

export const healthScript = `local routes = Map.new("routes.map", Map._str)
local saved = Map.new("health.map", Map._str)
local upstreams = {}

local function nowMs()
  local now = core.now()
  return now.sec * 1000 + now.usec // 1000
end

local function save(one)
  local flags = (one.isHealthy and "h" or "") .. (one.wasHealthy and "w" or "") .. (one.entry and "r" or "")
  core.set_map("health.map", one.name, table.concat({ one.id, flags, one.failures, one.checkedAtMs, one.waitUntilMs }, "/"))
end

local function restore(one)
  local id, flags, failures, checkedAtMs, waitUntilMs = (saved:lookup(one.name) or ""):match("^(%x+)/(%a*)/(%d+)/(%d+)/(%d+)$")
  if not id then return end
  one.id, one.isHealthy, one.wasHealthy, one.entry = id, flags:find("h"), flags:find("w"), flags:find("r") and ""
  one.failures, one.checkedAtMs, one.waitUntilMs = tonumber(failures), math.min(tonumber(checkedAtMs), nowMs()), tonumber(waitUntilMs)
end

local function setHealthy(one)
  one.isHealthy, one.wasHealthy, one.failures, one.waitUntilMs = true, true, 0, 0
end

local function setAccepting(one)
  one.isRefusing = false
  one.app:check_disable()
  one.app:check_force_up()
end

local function setRefusing(one)
  if one.isRefusing then return end
  if one.wasHealthy then one.waitUntilMs = nowMs() + ${restartMs} end
  one.isRefusing, one.isHealthy = true, false
  one.app:check_force_down()
  -- The health check cannot show when the port of the requests is open again.
  if one.kind == "other-port" then one.app:check_enable() end
end

local function endCheck(one)
  one.checker:check_disable()
  one.checksBefore = nil
end

-- Follows the guard's entry for the process. An upstream without traffic has none.
local function follow(one)
  local entry = routes:lookup(one.name)
  if entry == one.entry then return end
  local id, readyMs, flags = (entry or ""):match("^(%x+)/(%d+)(.*)")
  if id ~= one.id or not one.entry then
    endCheck(one)
    setAccepting(one)
    one.isHealthy, one.failures, one.checkedAtMs = false, 0, 0
    if id then
      local isCrashLoop = flags:find("crashing") and not one.wasHealthy
      one.id, one.wasHealthy = id, id == one.id and one.wasHealthy
      one.waitUntilMs = isCrashLoop and 0 or nowMs() + tonumber(readyMs)
      if flags:find("checked") then
        setHealthy(one)
        one.checkedAtMs = nowMs()
      end
    end
  end
  one.entry, one.isOnTrial, one.isStopped = entry, id and flags:find("trial"), readyMs == "0"
  save(one)
end

local function judge(one, status, code)
  local hasConnected = status:find("L7")
  -- A rate limit says nothing about health, but must not keep a committed release out after a restart.
  local isLimited = code == 429 and (one.isHealthy or not (one.isOnTrial or one.wasHealthy))
  one.checkedAtMs = nowMs()
  if one.kind == "other-port" and one.app:get_stats().status:find("DOWN") then return setRefusing(one) end
  if hasConnected then setAccepting(one) end
  if hasConnected and (one.kind == "tcp" or code // 100 == 2 or isLimited) then
    if one.wasHealthy and not one.isHealthy then core.Warning(one.name .. " is healthy again") end
    return setHealthy(one)
  end
  if status:find("L4CON") and one.kind ~= "other-port" then return setRefusing(one) end
  one.failures = one.failures + 1
  if not one.isHealthy or one.failures < ${checks.fall} then return end
  core.Warning(one.name .. " failed ${checks.fall} health checks (last: " .. (code > 0 and code or status) .. ")")
  one.isHealthy = false
end

local function pauseMs(one, now)
  if one.isHealthy and one.failures > 0 then return ${checks.doubtMs} end
  if one.isHealthy then return one.isOnTrial and ${checks.trialMs} or ${checks.committedMs} end
  local isStarting = now < one.waitUntilMs and (one.isRefusing or not one.wasHealthy)
  if isStarting then return math.min(one.failures * ${tickMs}, ${checks.startMs}) end
  if one.isRefusing or one.isOnTrial then return ${checks.startMs} end
  return math.min(one.failures * ${checks.startMs}, ${checks.committedMs})
end

local function tick(one, now)
  follow(one)
  local stats = one.checksBefore and one.checker:get_stats()
  -- A star marks a check that is running, and has no code yet.
  if stats and stats.chkfail ~= one.checksBefore and not stats.check_status:find("%*") then
    endCheck(one)
    judge(one, stats.check_status, stats.check_status:find("L7STS") and stats.check_code or 0)
    save(one)
  end
  if one.entry and not one.checksBefore and now >= one.checkedAtMs + pauseMs(one, now) then
    -- HAProxy counts only while the server is up.
    one.checker:check_force_up()
    one.checker:check_enable()
    one.checksBefore = one.checker:get_stats().chkfail
  end
  local weight = one.isHealthy and 1 or 0
  if one.twin:get_weight() ~= weight then one.twin:set_weight(tostring(weight)) end
end

-- The threads of the worker inherit it. Without it, an idle proxy only needs more processor time.
core.register_init(function()
  local slack = io.open("/proc/self/timerslack_ns", "w")
  if not slack then return end
  slack:write(${timerSlackMs * 1_000_000})
  slack:close()
end)

core.register_init(function()
  for checkName, backend in pairs(core.backends) do
    local name = checkName:match("^(.+)%.check$")
    for kind, checker in pairs(name and backend.servers or {}) do
      local one = { name = name, kind = kind, checker = checker }
      one.app, one.twin = core.backends[name].servers.app, core.backends[name .. ".up"].servers.app
      one.app:check_disable()
      endCheck(one)
      restore(one)
      tick(one, nowMs())
      upstreams[name] = one
    end
  end
end)

core.register_task(function()
  while core.get_info().Stopping == 0 do
    for _ = 1, 20 do
      core.msleep(${tickMs})
      local now = nowMs()
      for name, one in pairs(upstreams) do
        local isDone, problem = pcall(tick, one, now)
        if not isDone then core.Warning("cannot check " .. name .. ": " .. tostring(problem)) end
      end
    end
  end
end)
`;
