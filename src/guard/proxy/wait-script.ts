/** The Lua script of the proxy. This part runs only for requests that cannot go straight to an instance. */
import { healthScript } from './health-script.ts';
import { onceHeader } from './sections.ts';

/**
 * How long a request waits while instances start. With default settings, that outlasts a restart in place that fails,
 * and its rollback. It must end before `defaultTimeoutMs`, which runs meanwhile for a repeated or forwarded request.
 */
export const waitMs = 290_000;
/** The pause grows with the wait, because a long one may have thousands of requests. */
const pollMs = { first: 50, last: 500 };
/** A dying process closes its connections before its port, and must not get a request's only repetition. */
const repeatAfterMs = 200;

/** What a proxy answers to the check of another one. Older proxies take `lastResort` for `down`. */
export const standings = { healthy: 200, starting: 404, lastResort: 409, down: 503 };

/** Its entry in routes.map has the time until which other hosts should avoid this one (leave.ts). */
export const leavingMark = ':leaving';

export const waitScript = `${healthScript}
local sites = Map.new("sites.map", Map._str)

local function serversUp(txn, backend) return tonumber(txn.c:nbsrv(backend)) or 0 end

local function standingHere(txn, route)
  local one = upstreams[route]
  if not one then return route == "idle" and ${standings.down} or ${standings.starting} end
  follow(one)
  if not one.entry then return ${standings.starting} end
  -- After a refused connection, only the server "again" is left.
  if serversUp(txn, route) < 2 then setRefusing(one) end
  if one.isHealthy then return ${standings.healthy} end
  if one.wasHealthy and not one.isOnTrial and not one.isRefusing then return ${standings.lastResort} end
  -- The guard ends every trial, and then the previous release starts.
  if one.isOnTrial and not one.isStopped then return ${standings.starting} end
  return nowMs() < one.waitUntilMs and ${standings.starting} or ${standings.down}
end

-- HAProxy notes a passed check a moment before the server is up.
local byCheckStatus = { L7OK = ${standings.starting}, L7OKC = ${standings.starting}, L7STS = ${standings.lastResort} }

-- The names of the other hosts' servers, by standing. All waiting requests share one reading.
local readings = {}
local function standingsElsewhere(peers)
  if readings[peers] and nowMs() < readings[peers].untilMs then return readings[peers] end
  local reading, backend = { untilMs = nowMs() + ${pollMs.first} }, core.backends[peers]
  for name, server in pairs(backend and backend.servers or {}) do
    local standing = byCheckStatus[(server:get_stats().check_status or ""):match("%w+")] or ${standings.down}
    reading[standing] = reading[standing] or {}
    table.insert(reading[standing], name)
  end
  readings[peers] = reading
  return reading
end

core.register_action("pause", { "http-req" }, function() core.msleep(${repeatAfterMs}) end)

core.register_action("standing", { "http-req" }, function(txn)
  local here = standingHere(txn, txn:get_var("txn.route"))
  if here == ${standings.healthy} and nowMs() < tonumber(routes:lookup("${leavingMark}") or 0) then here = ${standings.lastResort} end
  txn:set_var("txn.standing", here)
end)

-- HAProxy 3.0 does not notice behind the hop that a client has left. After a reload, the table lacks the request.
local function hasLeft(txn, id)
  return id and txn.c:in_table(id, "hop") == 1 and txn.c:table_conn_cur(id, "hop") == 0
end

core.register_action("wait", { "http-req" }, function(txn)
  local service, mayForward = txn:get_var("txn.service"), not txn:get_var("txn.forwarded")
  local peers = service .. ".peers"
  local id, sinceMs = txn.f:req_fhdr("${onceHeader}"), nowMs()
  local waitedMs = 0
  while waitedMs < ${waitMs} do
    -- After a reload, only the new worker learns of changes.
    if txn.f:stopping() == 1 then return txn:set_var("txn.backend", "hop") end
    local route = routes:lookup(service) or "none"
    local here = standingHere(txn, route)
    if here == ${standings.healthy} then return txn:set_var("txn.backend", route) end
    -- A former host may forward a request just after a move's stop, and no instance will start here again.
    mayForward = mayForward or sites:lookup(service .. "/hold") ~= nil
    local elsewhere = mayForward and standingsElsewhere(peers) or {}
    if mayForward and serversUp(txn, peers .. ".up") > 0 then return txn:set_var("txn.backend", peers) end
    if here == ${standings.lastResort} then return txn:set_var("txn.backend", route) end
    local resorts = elsewhere[${standings.lastResort}]
    if resorts then
      txn:set_var("txn.resort", resorts[math.random(#resorts)])
      return txn:set_var("txn.backend", peers)
    end
    if here ~= ${standings.starting} and not elsewhere[${standings.starting}] then return end
    txn:set_var("txn.waited", true)
    core.msleep(math.min(math.max(waitedMs // 200, ${pollMs.first}), ${pollMs.last}))
    if hasLeft(txn, id) then return end
    waitedMs = nowMs() - sinceMs
  end
end)

core.register_service("maintenance", "http", function(applet)
  local text = applet.c:b64dec(sites:lookup(applet:get_var("txn.service") .. "/maintenance") or "")
  applet:set_status(503)
  applet:add_header("content-type", "text/plain; charset=utf-8")
  applet:add_header("content-length", #text)
  applet:add_header("x-content-type-options", "nosniff")
  applet:add_header("cache-control", "no-store")
  applet:add_header("retry-after", "60")
  applet:start_response()
  applet:send(text)
end)
`;
