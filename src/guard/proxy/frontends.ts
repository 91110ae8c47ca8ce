/**
 * HAProxy's frontends, which decide where a request goes.
 *
 * A request goes from `public` or `peers` to the backend `SERVICE.UPSTREAM`, or from `public` to `SERVICE.peers`. GET and
 * HEAD go there directly, and so do the requests of direct-post.ts. All others, and all that find no server, pass through
 * `hop` to `router`, where they can wait. A failed connection, or one that closes without a response, leads there too,
 * through the server `again`. The last frontend that a request passes on a host writes its line of the access log.
 * assets.ts and compression.ts add further ways, and gate.ts decides which service answers, and whom.
 */
import { hostAndPort, isNetwork } from '../../base/address.ts';
import { encodedLetters, quotedSigns } from '../../services/log-signs.ts';
import { isPort } from '../../services/proxy-settings.ts';
import { findAsset, isAsset, isMiss, receiveMiss } from './assets.ts';
import { isGzipOfGet, markerSocket, receiveGzip, receivePassed, wantsGzip } from './compression.ts';
import { findDirectPost, isDirectPost } from './direct-post.ts';
import {
  asVisitor,
  believeCaller,
  checkAccess,
  findGatedService,
  findPassedService,
  followRoute,
  isLocal,
  loopbackBinds,
} from './gate.ts';
import { checked } from './maps.ts';
import {
  bind,
  isOnce,
  isRepeatable,
  onceHeader,
  type ProxyInput,
  page,
  peerTls,
  section,
  unmapped,
} from './sections.ts';
import { standings } from './wait-script.ts';

/** The daemon of 0.9.0 counts the fields, so additions go into this one. */
const ending = ['%ts', '%U', ...['head_bytes', 'body_bytes', 'kind', 'text'].map((name) => `%[var(txn.${name})]`)].join(
  '/',
);

/** These rules come first, because `%U` counts the headers as they arrived. */
const describeRequest = [
  'http-request set-var(req.arrived) req.body_len',
  'http-request set-var(txn.head_bytes) req.len,sub(req.arrived)',
  'http-request set-var(txn.body_bytes) req.hdr_val(content-length)',
  'http-request set-var(txn.kind) str(form) if { req.fhdr(content-type) -i -m beg application/x-www-form-urlencoded multipart/form-data } { req.fhdr(content-length) -m found }',
  // The last two are Turbo's, which loads pages and submits forms in the browser's place.
  "http-request set-var(txn.kind) str(navigation) if { req.fhdr(accept) -m beg text/html,application/xhtml 'text/html, application/xhtml' text/vnd.turbo-stream.html }",
  'http-request set-var(txn.kind) str(stream) if { req.fhdr(accept) -m sub text/event-stream }',
  'http-request set-var(txn.kind) str(upload) if { req.fhdr(transfer-encoding) -m found }',
];

const hasText = (pattern: string): string =>
  ['url', 'req.hdrs', 'req.body'].map((part) => `{ ${part} -i -m reg '${pattern}' }`).join(' || ');

/** An application may log what a visitor sends, and that must raise no condition. No request waits for its body here. */
const describeText = [
  'http-request set-var(txn.text) str(plain)',
  `http-request set-var(txn.text) str(unread) if { var(txn.body_bytes),sub(req.arrived) gt 0 } || { req.fhdr(transfer-encoding) -m found } || { req.fhdr(content-encoding) -m found } || ${hasText(encodedLetters)}`,
  `http-request set-var(txn.text) str(quoted) if ${hasText(quotedSigns)}`,
];

/** A line of the access log, for access-log.ts. The client's texts come last, because a long line is cut. */
export const logFields = [
  ...['%[date(0,ms)]', '%[var(txn.service)]', '%b', '%s', '%[var(txn.forwarded)]'],
  ...[ending, '%ST', '%B', '%Ta', '%[var(txn.client)]', '%[var(txn.host)]', '%HM', '%HPO', '%HQ'],
];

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
const writeLog = ({ binds }: ProxyInput): string[] => [
  `log ${bind(binds.accessLog)} len 2048 format raw local0`,
  `log-format "${logFields.join('\\t')}"`,
  'option dontlognull',
];
const logRequests = (input: ProxyInput): string[] => [...writeLog(input), ...describeRequest, ...describeText];

/** Sets txn.backend to the first that is healthy: the canary for its share of clients, or this host's instance. */
const chooseInstance = [
  'http-request set-var(txn.share) var(txn.service),concat(/share),map(routes.map)',
  'http-request set-var(txn.percent) var(txn.share),field(2,/)',
  'http-request set-var(txn.backend) var(txn.share),field(1,/) if { var(txn.share),field(1,/),concat(.up),nbsrv gt 0 } { var(txn.client),concat(),crc32(1),mod(100),sub(txn.percent) lt 0 }',
  'http-request set-var(txn.route) var(txn.service),map(routes.map,none)',
  'http-request set-var(txn.backend) var(txn.route) if !{ var(txn.backend) -m found } { var(txn.route),concat(.up),nbsrv gt 0 }',
];
/** An old worker has old maps, so it passes its requests to the new one. */
const useBackend = (shortcuts: string[] = []): string[] => [
  ...findAsset('!{ stopping }'),
  `use_backend assets if ${isAsset}`,
  ...shortcuts,
  `use_backend gzip if ${wantsGzip}`,
  `use_backend %[var(txn.backend)] if ${isRepeatable} { var(txn.backend) -m found } !${isOnce} !{ stopping }`,
  'default_backend hop',
];

/** One response leads both to HTTPS and, from a name of `redirect`, to the first domain. */
function redirects(httpsPort: number | null): string[] {
  const findTarget = [
    `http-request set-var(txn.target) var(txn.host),concat(/redirect),map(sites.map) unless ${isLocal}`,
    // Browsers keep a 308 forever, and would loop after the two names swap their roles.
    'http-after-response set-header cache-control no-store if { var(txn.target) -m found }',
  ];
  // The scheme stays, so the client's port does too. A program in front may have another one than this proxy.
  const toTarget = `http-request redirect prefix '%[var(txn.proto)]://%[var(txn.target)]%[req.fhdr(host),regsub("^[^:]*","")]' code 308 if { var(txn.target) -m found }`;
  if (httpsPort === null) return [...findTarget, toTarget];
  return [
    ...findTarget,
    'acl plain var(txn.proto) -m str http',
    'http-request set-var(req.domain) var(txn.host) if plain',
    'http-request set-var(req.domain) var(txn.target) if plain',
    // A program in front may have a certificate although this host has none.
    `http-request redirect prefix https://%[var(req.domain)]${httpsPort === 443 ? '' : `:${httpsPort}`} code 308 if plain { var(req.domain),concat(/certificate),map(sites.map) -m found } !${isLocal}`,
    toTarget,
    `http-request return ${page(503, 'This domain has no certificate yet. Its operator can see why with: claudecluster domains')} if plain !${isLocal}`,
  ];
}

export function publicFrontend(input: ProxyInput): string {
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
  return section('frontend public', [
    `bind ${bind(binds.http)}`,
    binds.https !== null && `bind ${bind(binds.https)} ssl crt-list certificates.list strict-sni alpn h2,http/1.1`,
    ...loopbackBinds(input),
    // The rest is left for `router` and `peers`.
    'maxconn 10000',
    ...logRequests(input),
    ...findService,
    ...findGatedService(input),
    refuseUnknown,
    `http-request set-var(txn.client) src,${unmapped}`,
    'http-request set-var(txn.proto) ssl_fc,iif(https,http)',
    ...(settings.trusted.length > 0 ? behindProxies : []),
    "http-request set-var(txn.thumbprint) var(txn.host),concat(/challenge),map(sites.map) if { path_beg /.well-known/ } { path_reg '^/[.]well-known/acme-challenge/[A-Za-z0-9_-]{22,128}$' }",
    'http-request return status 200 content-type text/plain hdr x-content-type-options nosniff lf-string "%[path,field(4,/)].%[var(txn.thumbprint)]" if { var(txn.thumbprint) -m found }',
    ...redirects(httpsPort),
    ...checkAccess(input),
    refuseInMaintenance,
    'http-request set-var(req.forwarded_for) var(txn.client)',
    ...believeCaller(input),
    "http-request del-header '^(x[-_](forwarded[-_]|real[-_]ip$)|forwarded$|proxy$)' -m reg",
    ...followRoute(input, refuseInMaintenance),
    ...asVisitor(input),
    'http-request add-header x-forwarded-for %[var(req.forwarded_for)]',
    'http-request add-header x-real-ip %[var(txn.client)]',
    'http-request add-header x-forwarded-proto %[var(txn.proto)]',
    'http-request add-header x-forwarded-host %[req.fhdr(host)]',
    ...chooseInstance,
    ...findDirectPost(wantsGzip),
    'http-request set-var(txn.backend) var(txn.service),concat(.peers) if !{ var(txn.backend) -m found } { var(txn.service),concat(.peers.up),nbsrv gt 0 }',
    ...useBackend([
      `use_backend %[var(txn.backend)] if ${isDirectPost}`,
      `use_backend gzip-get if ${wantsGzip} ${isRepeatable} !{ stopping }`,
    ]),
  ]);
}

/** A check has the name of the service as its Host. That has no dot, so it is never a domain. */
export function peersFrontend(input: ProxyInput): string {
  const { binds, peer } = input;
  if (peer === null) return section('frontend peers', [`bind ${bind(binds.peer)}`, 'tcp-request connection reject']);
  return section('frontend peers', [
    `bind ${bind(binds.peer)} ${peerTls}`,
    'maxconn 5000',
    ...logRequests(input),
    // A caller may send any Host, but only a check lacks the address of a client.
    'http-request set-var(txn.check) req.fhdr(host) unless { req.fhdr(x-real-ip) -m found }',
    "acl check var(txn.check) -m reg '^[a-z0-9-]+$'",
    'http-request set-log-level silent if check',
    findClient,
    'http-request set-var(txn.forwarded) bool(1)',
    ...findService,
    ...findPassedService(input),
    'http-request set-var(txn.service) var(txn.host) if check',
    refuseUnknown,
    ...checkAccess(input),
    ...followRoute(input),
    'http-request set-var(txn.node) ssl_c_s_dn(CN)',
    `http-request return ${page(403, 'This host does not accept requests for this application from that host.')} unless { var(txn.service),concat(/from/,txn.node),map(sites.map) -m found }`,
    ...chooseInstance,
    'http-request lua.standing if check',
    ...Object.values(standings).map(
      (status) => `http-request return status ${status} if { var(txn.standing) -m int ${status} }`,
    ),
    refuseInMaintenance,
    ...useBackend(),
  ]);
}

export function routerFrontend(input: ProxyInput): string {
  return section('frontend router', [
    `bind ${bind(input.binds.hop)} accept-proxy`,
    ...logRequests(input),
    findClient,
    // A request from another host is forwarded again only during the hold of a move.
    `http-request set-var(txn.forwarded) bool(1) if { dst_port ${checked(hostAndPort(input.settings.peer).port, isPort)} }`,
    ...findService,
    ...findPassedService(input),
    refuseUnknown,
    ...checkAccess(input, true),
    ...followRoute(input),
    ...receiveMiss,
    ...receiveGzip,
    // An old worker leaves its assets to this one.
    ...findAsset(`${isOnce} !${isMiss}`),
    `http-request disable-l7-retry unless ${isAsset} || ${isMiss} !${isOnce} || ${isGzipOfGet}`,
    // Only a request from `again` lacks the header.
    `http-request lua.pause unless ${isOnce} || ${isMiss}`,
    ...chooseInstance,
    // It waits for no instance, and keeps its header in case of a miss.
    `http-request allow if ${isAsset}`,
    'http-request lua.wait unless { var(txn.backend) -m found }',
    // The next process must not be blamed for it. After a reload, the table lacks the request.
    `http-request return status 499 if { var(txn.waited) -m found } { req.fhdr(${onceHeader}),in_table(hop) } { req.fhdr(${onceHeader}),table_conn_cur(hop) eq 0 }`,
    `http-request del-header ${onceHeader}`,
    `http-request add-header ${onceHeader} 1 if { var(txn.backend) -m end .peers }`,
    `use_backend assets if ${isAsset}`,
    'use_backend %[var(txn.backend)] if { var(txn.backend) -m found }',
  ]);
}

/** compression.ts explains it. A new worker may have a pooled connection to an old one. */
export const markerFrontend = (input: ProxyInput): string =>
  section('frontend marker', [
    `bind ${markerSocket(input)}`,
    ...writeLog(input),
    findClient,
    ...receiveGzip,
    ...receivePassed,
    'use_backend %[var(txn.backend)] unless { stopping }',
    'default_backend hop',
  ]);

/** The daemon's socket. Even the lowest level of HAProxy's command socket could change the maps. */
export const countersFrontend = ({ binds }: ProxyInput): string =>
  section('frontend counters', [
    `bind ${bind(binds.counters)}`,
    'stats uri /',
    'http-after-response set-header worker %[var(proc.worker)]',
  ]);
