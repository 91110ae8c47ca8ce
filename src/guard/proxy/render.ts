/** Computes HAProxy's files. It is pure, and checks or escapes every value where it enters the text. */
import { createHash } from 'node:crypto';
import { isServiceName } from '../../base/service-names.ts';
import { isPort } from '../../services/proxy-settings.ts';
import { assetsBackend } from './assets.ts';
import { healthCheck, hopBackend, localBackends, peerBackends } from './backends.ts';
import { gzipBackend, gzipGetBackend } from './compression.ts';
import type { RouteRecord } from './files.ts';
import { countersFrontend, markerFrontend, peersFrontend, publicFrontend, routerFrontend } from './frontends.ts';
import { locationScript } from './location.ts';
import { checked, type ProxyMap, routeEntries, type ServedService, siteMaps } from './maps.ts';
import { bind, defaultTimeoutMs, type ProxyInput, page, section, serverTimeout } from './sections.ts';
import { waitScript } from './wait-script.ts';

export interface Rendered {
  config: string;
  /** Changes with everything that needs a reload. A worker reports it as its description. */
  configId: string;
  /**
   * By service: the backend of its instance, 'none' while one is expected, or 'idle'. By `SERVICE/share`: the canary, as
   * `BACKEND/PERCENT`. By each of these backends: its process, as `ID/READY_MS/FLAG/…`. By `BACKEND/assets` and
   * `BACKEND/compress`: the fields of its `ServedRelease`. `SERVICE/assets` applies while no instance is healthy. By
   * `BACKEND/listener`, also without traffic: its `Listener`, as `PORT/KIND`.
   */
  routes: ProxyMap;
  /** Domains, redirects, challenges, maintenance pages, holds, the nodes that may forward, and assets as `/SERVICE/PREFIX/`. */
  sites: ProxyMap;
  /** The domain of each PEM file. */
  certificates: ProxyMap;
}

export const digestOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 16);
export const luaScript = waitScript + locationScript;
/** After a request's first attempt. */
const retries = 3;

/** Throws ClusterError 'usage' for an invalid value. */
export function render(input: ProxyInput): Rendered {
  const { peer } = input;
  for (const { name } of input.services) checked(name, isServiceName);
  // A caller has a site even if it is not behind the proxy itself.
  const services = input.services.filter(({ site }) => site.domains.length > 0 || site.uses === undefined);
  const sections = [
    defaults,
    publicFrontend(input),
    peersFrontend(input),
    hopBackend(input),
    assetsBackend(input),
    gzipBackend(input),
    gzipGetBackend(input),
    markerFrontend(input),
    routerFrontend(input),
    countersFrontend(input),
    ...services.flatMap((service) => localBackends(input, service)),
    ...(peer === null ? [] : services.flatMap((service) => peerBackends(input, service))),
  ].join('\n\n');
  const configId = digestOf([globalSection(input, ''), sections, luaScript, peer?.summary.ca].join());
  const config = `# Written by claudecluster, which overwrites any change.\n${globalSection(input, configId)}\n\n${sections}\n`;
  const routes = new Map(services.flatMap((service) => routeEntries(service.name, routeOf(service))));
  return { config, configId, routes, ...siteMaps(input.services) };
}

/** During a hold, an instance is expected on one of the hosts, so requests wait for it. */
export function heldRoute(route: RouteRecord): RouteRecord {
  // A start in place first routes to the stopped process, and the proxy would refuse every request that waits.
  const isStopped = route.process?.readyMs === 0;
  return { ...route, isIdle: false, ...(isStopped && { serves: null }) };
}

const routeOf = ({ site, route }: ServedService): RouteRecord | null => (site.hold && route ? heldRoute(route) : route);

/** Throws ClusterError 'usage' for a route that `render` would refuse. */
export function checkRoute(name: string, route: RouteRecord): void {
  routeEntries(name, route);
  for (const { port, health, requestTimeoutMs } of Object.values(route.upstreams)) {
    checked(port, isPort);
    healthCheck(name, health, port);
    serverTimeout(requestTimeoutMs);
  }
}

function globalSection({ binds }: ProxyInput, configId: string): string {
  return section('global', [
    `description ${configId}`,
    `stats socket ${bind(binds.admin)} level admin`,
    // It names the worker's counters. A pid can be used again.
    'set-var proc.worker date(0,us)',
    // HAProxy derives its limit of connections from this, or from a lower limit of the process.
    'fd-hard-limit 65536',
    // An old worker keeps its WebSockets for this long.
    'hard-stop-after 7d',
    // A new worker takes every other host for healthy until its first check.
    'max-spread-checks 50ms',
    'ssl-default-bind-options ssl-min-ver TLSv1.2',
    // 32 kB of headers, the URL and our own headers must fit into one buffer. Only data in transit occupies buffers.
    'tune.bufsize 36864',
    // Each cookie of a response, and with HTTP/2 of a request, is a header.
    'tune.http.maxhdr 256',
    // The default of 64 kB limits an upload to 5 Mbit/s at a round trip of 100 ms. Later versions adapt the window.
    ...['.if version_before(3.1)', 'tune.h2.initial-window-size 1048576', '.endif'],
    // Lua gets booleans as numbers, as in earlier versions.
    ...['.if version_atleast(3.2)', 'tune.lua.bool-sample-conversion pre-3.1-bug', '.endif'],
    'lua-load wait.lua',
  ]);
}

const defaults = section('defaults', [
  'mode http',
  // Without it, a reload resets keep-alive clients.
  'option idle-close-on-response',
  'option abortonclose',
  'option redispatch 1',
  `retries ${retries}`,
  'timeout connect 2s',
  'timeout check 5s',
  'timeout http-request 10s',
  'timeout http-keep-alive 2m',
  'timeout client 5m',
  ...serverTimeout(defaultTimeoutMs),
  'timeout tunnel 1h',
  'timeout client-fin 30s',
  `http-error ${page(502, 'The application closed the connection without a valid response.')}`,
  `http-error ${page(503, 'No instance of this application is available.')}`,
  `http-error ${page(504, 'The application did not respond in time.')}`,
]);
