/**
 * The way of a request below a prefix of `assets`. It goes to the host's one server for them. If that lacks the file or
 * is down, the request continues through `again` to `router`, and so to the application.
 */
import { isRequestTimeout } from '../../release/service-spec.ts';
import { assetsHeader, assetsSocket } from '../../services/assets.ts';
import { checked } from './maps.ts';
import { isRepeatable, isWebSocket, type ProxyInput, page, pooled, section, toRouter } from './sections.ts';

export const isAsset = '{ var(txn.asset) -m found }';
/** In `router`: the request comes from the backend `assets`. */
export const isMiss = '{ var(txn.miss) -m found }';

/** Decides `isAsset` for the requests that meet the condition. */
export const findAsset = (condition: string): string[] => [
  'http-request set-var(req.path) path',
  `http-request set-var(txn.asset) str(/),concat(,txn.service),concat(,req.path),map_beg(sites.map) if ${isRepeatable} !${isWebSocket} ${condition}`,
];

const findScript = 'http-request set-var(txn.script) bool(1) if { path_end -i .js .mjs .cjs .css .wasm }';
/** A single-page application answers every path with its page, which a cache would keep as the script. */
const isPageForScript = '{ var(txn.script) -m found } { status 200 } { res.fhdr(content-type) -i -m beg text/html }';

/** For `router`. Decides `isMiss`. */
export const receiveMiss = [
  `http-request set-var(txn.miss) bool(1) if { req.fhdr(${assetsHeader}) -m found }`,
  `http-request del-header ${assetsHeader}`,
  `${findScript} ${isMiss}`,
  // The backend replaces this response and logs it. A replacement here would look like an abandoned request.
  `http-response set-log-level silent if ${isPageForScript}`,
];

/** A miss stays in this backend while the application answers it, and all services share the backend. */
const raisedTimeouts = ({ services }: ProxyInput): string[] =>
  services.flatMap(({ name, site: { requestTimeoutMs }, assetPrefixes }) =>
    requestTimeoutMs === undefined || assetPrefixes.length === 0
      ? []
      : `http-request set-timeout server ${checked(requestTimeoutMs, isRequestTimeout)}ms if { var(txn.service) -m str ${name} }`,
  );

/** It has no health check, because a connection starts the server. */
export const assetsBackend = (input: ProxyInput): string =>
  section('backend assets', [
    'retry-on conn-failure empty-response 404 500 503',
    'balance first',
    'retries 1',
    ...raisedTimeouts(input),
    'http-request set-var(req.owner) var(txn.service)',
    'http-request set-var(req.owner) var(txn.backend) unless { var(txn.backend) -m end .peers }',
    `http-request set-header ${assetsHeader} %[var(txn.service)]/%[var(req.owner),concat(/assets),map(routes.map)]`,
    findScript,
    `http-response return ${page(404, 'No release of this application has this file.')} if ${isPageForScript}`,
    `server files unix@${assetsSocket} ${pooled}`,
    `server again ${toRouter(input)}`,
  ]);
