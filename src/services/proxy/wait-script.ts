/** The Lua script of the proxy. It runs once at a start, and otherwise only for requests that no instance may take. */

/** How long a request waits for an instance. */
const waitMs = 60_000;
const pollMs = 50;

export const waitScript = `local routes = Map.new("routes.map", Map._str)
local sites = Map.new("sites.map", Map._str)

-- An upstream without traffic needs no checks. sync.ts keeps this state from here on.
core.register_task(function()
  for name, backend in pairs(core.backends) do
    local app, service = backend.servers.app, name:match("^[^.]+")
    local canary = (routes:lookup(service .. "/share") or ""):match("^[^/]+")
    if app and routes:lookup(service) ~= name and canary ~= name then
      app:check_disable()
      app:check_force_down()
    end
  end
end)

-- A proxy whose instance restarts answers checks with 404, which HAProxy calls NOLB.
local function restartsElsewhere(service)
  local backend = core.backends[service .. ".peers"]
  for _, server in pairs(backend and backend.servers or {}) do
    if server:get_stats().status:find("^NOLB") then return true end
  end
  return false
end

core.register_action("wait", { "http-req" }, function(txn)
  local service, mayForward = txn:get_var("txn.service"), not txn:get_var("txn.forwarded")
  local function isUp(backend) return (tonumber(txn.c:nbsrv(backend .. ".up")) or 0) > 0 end
  for _ = 1, ${waitMs / pollMs} do
    local route = routes:lookup(service) or "none"
    -- After a reload, only the new worker learns of changes.
    if txn.f:stopping() == 1 then return txn:set_var("txn.backend", "hop") end
    if isUp(route) then return txn:set_var("txn.backend", route) end
    if mayForward and isUp(service .. ".peers") then return txn:set_var("txn.backend", service .. ".peers") end
    if route == "idle" and not (mayForward and restartsElsewhere(service)) then return end
    core.msleep(${pollMs})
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
