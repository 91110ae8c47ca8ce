/**
 * Computes HAProxy's files. It is pure, and checks or escapes every value where it enters the text.
 *
 * A request goes from `public` or `peers` to the backend `SERVICE.UPSTREAM`, or from `public` to `SERVICE.peers`. Only GET
 * and HEAD go there directly. All others, and all that find no server, pass through `hop` to `router`, where they can
 * wait. A failed connection, or one that closes without a response, leads there too, through the server `again`. The
 * last frontend that a request passes on a host writes its line of the access log.
 */
import { createHash } from 'node:crypto';
import { hostAndPort } from '../../base/address.ts';
import { isServiceName } from '../../base/service-names.ts';
import type { HealthCheckSpec } from '../../ports/services.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { isNetwork, isPort } from '../../services/proxy-settings.ts';
import { isHost, isNodeId } from '../../services/site.ts';
import type { PeerRecord, ProxySetup, RouteRecord } from './files.ts';
import { checkGridMs } from './health-script.ts';
import {
  backendOf,
  checked,
  type ProxyMap,
  routeEntries,
  type ServedService,
  siteMaps,
  upstreamNames,
} from './maps.ts';
import { standings, waitScript } from './wait-script.ts';

export interface ProxyInput extends ProxySetup {
  services: ServedService[];
  peer: PeerRecord | null;
}

export interface Rendered {
  config: string;
  /** Changes with everything that needs a reload. A worker reports it as its description. */
  configId: string;
  /**
   * By service: the backend of its instance, 'none' while one is expected, or 'idle'. By `SERVICE/share`: the canary, as
   * `BACKEND/PERCENT`. By each of these backends: its process, as `ID/READY_MS/FLAG/…`.
   */
  routes: ProxyMap;
  /** Domains, challenges, maintenance pages and the nodes that may forward. */
  sites: ProxyMap;
  /** The domain of each PEM file. */
  certificates: ProxyMap;
}

export const digestOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 16);
/** After a request's first attempt. */
const retries = 3;

/** A line of the access log, for access-log.ts. The client's texts come last, because a long line is cut. */
export const logFields = [
  ...['%[date(0,ms)]', '%[var(txn.service)]', '%b', '%s', '%[var(txn.forwarded)]'],
  ...['%ts', '%ST', '%B', '%Ta', '%[var(txn.client)]', '%[var(txn.host)]', '%HM', '%HPO', '%HQ'],
];

const peerTls = 'ssl crt peer.pem ca-file peer-ca.pem verify required';
/** The first refused connection marks a server down, so that the request's next attempt goes elsewhere. */
const observed = 'rise 1 observe layer4 error-limit 1 on-error mark-down pool-max-conn 256 pool-purge-delay 1s';
const drainOn404 = 'http-check disable-on-404';
/** A line has at most 64 words, and a check must fit into one buffer. */
const checkHeadersMax = 18;
const checkBytesMax = 12_000;

/** One word of the configuration, whatever ASCII characters it has. */
const word = (text: string): string =>
  text.replace(/[^\w/.:-]/g, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`);

const section = (head: string, lines: (string | false)[]): string =>
  [head, ...lines.filter((line) => line !== false)].join('\n  ');

const page = (status: number, text: string): string =>
  `status ${status} content-type text/plain hdr cache-control no-store string "${text}\\n"`;

/** Throws ClusterError 'usage' for an invalid value. */
export function render(input: ProxyInput): Rendered {
  const { services, peer } = input;
  for (const { name } of services) checked(name, isServiceName);
  const sections = [
    defaults,
    publicFrontend(input),
    peersFrontend(input),
    ...router(input),
    countersFrontend(input),
    ...services.flatMap((service) => localBackends(input, service)),
    ...(peer === null ? [] : services.flatMap((service) => peerBackends(input, service))),
  ].join('\n\n');
  const configId = digestOf([globalSection(input, ''), sections, waitScript, peer?.summary.ca].join());
  const config = `# Written by claudecluster, which overwrites any change.\n${globalSection(input, configId)}\n\n${sections}\n`;
  const routes = new Map(services.flatMap(({ name, route }) => routeEntries(name, route)));
  return { config, configId, routes, ...siteMaps(services) };
}

/** Throws ClusterError 'usage' for a route that `render` would refuse. */
export function checkRoute(name: string, route: RouteRecord): void {
  routeEntries(name, route);
  for (const { port, health } of Object.values(route.upstreams)) {
    checked(port, isPort);
    healthCheck(name, health, port);
  }
}

const bind = (address: string): string => checked(address, /^[\w@/.:[\]-]+$/);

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
  'timeout server 5m',
  'timeout tunnel 1h',
  'timeout client-fin 30s',
  `http-error ${page(502, 'The application closed the connection without a valid response.')}`,
  `http-error ${page(503, 'No instance of this application is available.')}`,
  `http-error ${page(504, 'The application did not respond in time.')}`,
]);

const findService = [
  `http-request set-var(txn.host) 'req.fhdr(host),lower,regsub("[.]?(:[0-9]*)?$","")'`,
  // The other keys of the map have a slash.
  'http-request set-var(txn.service) var(txn.host),map(sites.map) unless { var(txn.host) -m sub / }',
];
const refuseUnknown = `http-request return ${page(404, 'No application has this domain on this server.')} unless { var(txn.service) -m found }`;

/** `public` has found the client, here or on another host. */
const findClient = 'http-request set-var(txn.client) req.fhdr(x-real-ip)';

/** HAProxy's own `return` would encode the line breaks of the message. */
const refuseInMaintenance =
  'http-request use-service lua.maintenance if { var(txn.service),concat(/maintenance),map(sites.map) -m found }';

/** A write of at most 4 kB to a pipe is never mixed with another one. */
const logRequests = ({ binds }: ProxyInput): string[] => [
  `log ${bind(binds.accessLog)} len 2048 format raw local0`,
  `log-format "${logFields.join('\\t')}"`,
  'option dontlognull',
];

/** Sets txn.backend to the first that is healthy: the canary for its share of clients, or this host's instance. */
const chooseInstance = [
  'http-request set-var(txn.share) var(txn.service),concat(/share),map(routes.map)',
  'http-request set-var(txn.percent) var(txn.share),field(2,/)',
  'http-request set-var(txn.backend) var(txn.share),field(1,/) if { var(txn.share),field(1,/),concat(.up),nbsrv gt 0 } { var(txn.client),concat(),crc32(1),mod(100),sub(txn.percent) lt 0 }',
  'http-request set-var(txn.route) var(txn.service),map(routes.map,none)',
  'http-request set-var(txn.backend) var(txn.route) if !{ var(txn.backend) -m found } { var(txn.route),concat(.up),nbsrv gt 0 }',
];
/** The request must not be repeated. `router` sets it for other hosts, because it may have reached a process already. */
const onceHeader = 'x-forwarded-once';
/** HAProxy cannot repeat a body. An old worker has old maps, so it passes its requests to the new one. */
const useDirectly = [
  `use_backend %[var(txn.backend)] if METH_GET { var(txn.backend) -m found } { req.body_size eq 0 } !{ req.fhdr(${onceHeader}) -m found } !{ stopping }`,
  'default_backend hop',
];

/** A dual-stack socket reports IPv4 addresses with this prefix. `ipmask` would also turn ::1 into 0.0.0.1. */
const unmapped = 'regsub(^::ffff:,)';

function publicFrontend(input: ProxyInput): string {
  const { settings, binds } = input;
  const httpsPort = settings.https === null ? null : checked(hostAndPort(settings.https).port, isPort);
  const behindProxies = [
    ...settings.trusted.map((network) => `acl trusted var(txn.client) -m ip ${checked(network, isNetwork)}`),
    httpsPort === null && 'http-request set-var(txn.proto) str(https) if trusted',
    'http-request set-var(txn.proto) req.hdr(x-forwarded-proto,-1) if trusted { req.hdr(x-forwarded-proto,-1) -m str http https }',
    // The client is the last address that is not a trusted proxy.
    ...[1, 2, 3, 4].map(
      (nth) => `http-request set-var(txn.client) req.hdr_ip(x-forwarded-for,-${nth}),${unmapped} if trusted`,
    ),
  ];
  const redirect = [
    'acl plain var(txn.proto) -m str http',
    // A program in front may have a certificate although this host has none.
    `http-request redirect prefix https://%[var(txn.host)]${httpsPort === 443 ? '' : `:${httpsPort}`} code 308 if plain { var(txn.host),concat(/certificate),map(sites.map) -m found }`,
    `http-request return ${page(503, 'This domain has no certificate yet. Its operator can see why with: claudecluster domains')} if plain`,
  ];
  return section('frontend public', [
    `bind ${bind(binds.http)}`,
    binds.https !== null && `bind ${bind(binds.https)} ssl crt-list certificates.list strict-sni alpn h2,http/1.1`,
    // The rest is left for `router` and `peers`.
    'maxconn 10000',
    ...logRequests(input),
    ...findService,
    refuseUnknown,
    `http-request set-var(txn.client) src,${unmapped}`,
    'http-request set-var(txn.proto) ssl_fc,iif(https,http)',
    ...(settings.trusted.length > 0 ? behindProxies : []),
    "http-request set-var(txn.thumbprint) var(txn.host),concat(/challenge),map(sites.map) if { path_beg /.well-known/ } { path_reg '^/[.]well-known/acme-challenge/[A-Za-z0-9_-]{22,128}$' }",
    'http-request return status 200 content-type text/plain hdr x-content-type-options nosniff lf-string "%[path,field(4,/)].%[var(txn.thumbprint)]" if { var(txn.thumbprint) -m found }',
    ...(httpsPort === null ? [] : redirect),
    refuseInMaintenance,
    "http-request del-header '^(x[-_](forwarded[-_]|real[-_]ip$)|forwarded$|proxy$)' -m reg",
    'http-request add-header x-forwarded-for %[var(txn.client)]',
    'http-request add-header x-real-ip %[var(txn.client)]',
    'http-request add-header x-forwarded-proto %[var(txn.proto)]',
    'http-request add-header x-forwarded-host %[req.fhdr(host)]',
    ...chooseInstance,
    'http-request set-var(txn.backend) var(txn.service),concat(.peers) if !{ var(txn.backend) -m found } { var(txn.service),concat(.peers.up),nbsrv gt 0 }',
    ...useDirectly,
  ]);
}

/** A check has the name of the service as its Host. That has no dot, so it is never a domain. */
function peersFrontend(input: ProxyInput): string {
  const { binds, peer } = input;
  if (peer === null) return section('frontend peers', [`bind ${bind(binds.peer)}`, 'tcp-request connection reject']);
  return section('frontend peers', [
    `bind ${bind(binds.peer)} ${peerTls}`,
    'maxconn 5000',
    ...logRequests(input),
    "acl check req.fhdr(host) -m reg '^[a-z0-9-]+$'",
    'http-request set-log-level silent if check',
    findClient,
    'http-request set-var(txn.forwarded) bool(1)',
    ...findService,
    'http-request set-var(txn.service) var(txn.host) if check',
    refuseUnknown,
    'http-request set-var(txn.node) ssl_c_s_dn(CN)',
    `http-request return ${page(403, 'This host does not accept requests for this application from that host.')} unless { var(txn.service),concat(/from/,txn.node),map(sites.map) -m found }`,
    ...chooseInstance,
    'http-request lua.standing if check',
    ...Object.values(standings).map(
      (status) => `http-request return status ${status} if { var(txn.standing) -m int ${status} }`,
    ),
    refuseInMaintenance,
    ...useDirectly,
  ]);
}

/** The PROXY protocol tells `router` on which port the request arrived. */
const toRouter = ({ binds }: ProxyInput): string => `${bind(binds.hop)} send-proxy-v2 pool-max-conn 0`;

/**
 * When the application closes its connection without a response, HAProxy silently closes a reused client connection,
 * and the client repeats its POST. Behind the hop, each request is the first of its connection. It therefore gets a 502
 * instead, and never a pooled connection that the application may be closing.
 */
function router(input: ProxyInput): string[] {
  return [
    section('backend hop', [
      'option http-server-close',
      'http-request set-log-level silent',
      // HAProxy 3.0 does not notice behind the hop that a waiting client has left, so this table has the open requests.
      'stick-table type string len 36 size 16k expire 70s store conn_cur',
      `http-request set-header ${onceHeader} %[uuid]`,
      `http-request track-sc0 req.fhdr(${onceHeader})`,
      `server router ${toRouter(input)}`,
    ]),
    section('frontend router', [
      `bind ${bind(input.binds.hop)} accept-proxy`,
      ...logRequests(input),
      'http-request disable-l7-retry',
      findClient,
      // A request from another host is never forwarded again.
      `http-request set-var(txn.forwarded) bool(1) if { dst_port ${checked(hostAndPort(input.settings.peer).port, isPort)} }`,
      ...findService,
      refuseUnknown,
      // Only a request from `again` lacks the header.
      `http-request lua.pause unless { req.fhdr(${onceHeader}) -m found }`,
      ...chooseInstance,
      'http-request lua.wait unless { var(txn.backend) -m found }',
      // The next process must not be blamed for it. After a reload, the table lacks the request.
      `http-request return status 499 if { var(txn.waited) -m found } { req.fhdr(${onceHeader}),in_table(hop) } { req.fhdr(${onceHeader}),table_conn_cur(hop) eq 0 }`,
      `http-request del-header ${onceHeader}`,
      `http-request add-header ${onceHeader} 1 if { var(txn.backend) -m end .peers }`,
      'use_backend %[var(txn.backend)] if { var(txn.backend) -m found }',
    ]),
  ];
}

/** The daemon's socket. Even the lowest level of HAProxy's command socket could change the maps. */
const countersFrontend = ({ binds }: ProxyInput): string =>
  section('frontend counters', [
    `bind ${bind(binds.counters)}`,
    'stats uri /',
    'http-after-response set-header worker %[var(proc.worker)]',
  ]);

/** The other side may close a pooled connection at any time. `router` turns the second reason off for its requests. */
const retryOn = 'retry-on conn-failure empty-response';

/** health-script.ts explains the three backends of an upstream. */
function localBackends(input: ProxyInput, { name, route }: ServedService): string[] {
  return upstreamNames.flatMap((upstream) => {
    const { port, health } = route?.upstreams[upstream] ?? {};
    if (health === undefined) return [];
    const { lines, kind } = healthCheck(name, health, port);
    const backend = backendOf(name, upstream);
    const address = `127.0.0.1:${checked(port, isPort)}`;
    return [
      section(`backend ${backend}`, [
        retryOn,
        // A retry avoids the previous server, so the only repetition of a request happens behind `router`.
        'balance first',
        'retries 1',
        // `observe` needs a check, which the script enables only rarely.
        `server app ${address} check inter ${checkGridMs}ms ${observed}`,
        `server again ${toRouter(input)}`,
      ]),
      section(`backend ${backend}.up`, [`server app 127.0.0.1:1 track ${backend}/app`]),
      section(`backend ${backend}.check`, [
        ...lines,
        `server ${kind} ${address} check inter ${checkGridMs}ms fall 1000000`,
      ]),
    ];
  });
}

/** The request of the daemon's check. Other kinds, and a request that is too large, only connect. */
function healthCheck(
  service: string,
  health: HealthCheckSpec,
  ownPort?: number,
): { lines: string[]; kind: 'tcp' | 'http' | 'other-port' } {
  if (health.kind !== 'http' || JSON.stringify(health).length > checkBytesMax)
    return {
      lines: ['option tcp-check', 'timeout check 10ms', 'tcp-check connect linger', 'tcp-check expect rstring a^'],
      kind: 'tcp',
    };
  // Values are in HAProxy's log format. The Host comes from the map, so that a change of domains needs no reload.
  const given = Object.entries(health.headers ?? {}).map(([name, value]): [string, string] => [
    checked(name, specPatterns.headerName).toLowerCase(),
    checked(value, specPatterns.headerValue).trim().replaceAll('%', '%%'),
  ]);
  const headers = new Map(given);
  const host = `%[str(${service}/host),map(sites.map)]`;
  const standard = { host, 'x-forwarded-proto': 'https', 'user-agent': 'claudecluster', accept: '*/*' };
  for (const [name, value] of Object.entries(standard)) if (!headers.has(name)) headers.set(name, value);
  const sent = [...headers].filter(([, value]) => value !== '').slice(0, checkHeadersMax);
  const request = `meth GET uri ${word(checked(health.path, specPatterns.path))} ver HTTP/1.1`;
  // The instance's own port is checked where the requests go.
  const isElsewhere = health.port !== null && health.port !== ownPort;
  const address = checked(health.host, specPatterns.loopback).replace('::1', '[::1]');
  return {
    lines: [
      'option httpchk',
      ...(isElsewhere ? [`http-check connect addr ${address} port ${checked(health.port, isPort)}`] : []),
      ['http-check send', request, ...sent.map(([name, value]) => `hdr ${name} ${word(value)}`)].join(' '),
      'http-check expect ! rstatus .',
    ],
    kind: isElsewhere ? 'other-port' : 'http',
  };
}

function peerBackends(input: ProxyInput, { name, site }: ServedService): string[] {
  if (site.forwardTo.length === 0) return [];
  // Each check is a TLS handshake, so a host sends only about five a second, however many services it has.
  const all = input.services.reduce((sum, service) => sum + service.site.forwardTo.length, 0);
  const everyMs = 2_000 * Math.ceil(all / 10);
  const check = [
    'option httpchk',
    `http-check send meth OPTIONS uri / ver HTTP/1.1 hdr host ${name}`,
    drainOn404,
    // HAProxy forgets the code during the next check, so the script reads the standing from these names.
    `http-check expect error-status L7OKC ! status ${standings.starting}`,
    `http-check expect error-status L7STS ! status ${standings.lastResort}`,
    `http-check expect error-status L7RSP status ${standings.healthy}`,
  ];
  const servers = site.forwardTo.map(({ nodeId, host, port }, index): [string, string] => {
    const address = `${checked(host, isHost).includes(':') ? `[${host}]` : host}:${checked(port, isPort)}`;
    const tls = `${peerTls} verifyhost ${checked(nodeId, isNodeId)}`;
    const checks = `check inter ${everyMs}ms fastinter 500ms downinter ${everyMs / 4}ms fall 2`;
    // A name that does not resolve must not stop the proxy, and a host that has lost power must not hold requests.
    return [`${index + 1}.${nodeId}`, `${address} init-addr libc,none tcp-ut 20s ${tls} ${checks}`];
  });
  return [
    section(`backend ${name}.peers`, [
      retryOn,
      ...check,
      // A host that has only a last resort fails its check.
      'force-persist if { var(txn.resort) -m found }',
      'use-server %[var(txn.resort)] if { var(txn.resort) -m found }',
      ...servers.map(([server, rest]) => `server ${server} ${rest} ${observed}`),
      `server again ${toRouter(input)} backup`,
    ]),
    // It has the same servers without `again`, so it shows whether one of them is up.
    section(`backend ${name}.peers.up`, [
      // HAProxy requires these options in both backends.
      'option httpchk',
      drainOn404,
      ...servers.map(([server]) => `server ${server} 127.0.0.1:1 track ${name}.peers/${server}`),
    ]),
  ];
}
