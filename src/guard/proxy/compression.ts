/**
 * The way of a request to a release with `compress`. HAProxy decides whether it compresses a response before any rule
 * sees it. So the request passes a second frontend, which marks what must stay as it is.
 * - A visitor's GET goes through the backend `gzip-get` to `marker`, over pooled connections. `public` has decided
 *   everything else, so `marker` has few rules.
 * - Every other request goes through the backend `gzip`, in place of `hop`, to `router`.
 */
import { hopRules, leaveToNextFrontend } from './backends.ts';
import { bind, isOnce, isRepeatable, isWebSocket, type ProxyInput, pooled, section } from './sections.ts';

/** Tells `router` that the request comes from `gzip`, and whether it may be repeated. For `marker`, it has `passed`. */
const gzipHeader = 'x-forwarded-gzip';
/** HAProxy leaves a response with any encoding alone. */
const mark = 'as-it-is';
/** A smaller response fits into one packet anyway. */
const bytesMin = 1024;
/** HAProxy compares only the beginning, so `text/` would include event streams. */
const types = [
  ...['html', 'plain', 'css', 'javascript', 'xml', 'csv', 'markdown', 'x-component', 'vnd.turbo-stream.html'].map(
    (type) => `text/${type}`,
  ),
  ...['javascript', 'json', 'xml', 'wasm'].map((type) => `application/${type}`),
  ...['ld', 'manifest', 'geo', 'hal', 'vnd.api', 'graphql-response'].map((type) => `application/${type}+json`),
  ...['xhtml', 'rss', 'atom'].map((type) => `application/${type}+xml`),
  'image/svg+xml',
];

const compresses = '{ var(txn.backend),concat(/compress),map(routes.map) -m found }';

export const wantsGzip = `${compresses} { req.fhdr(accept-encoding) -m sub gzip } !METH_HEAD !${isWebSocket} !{ req.fhdr(range) -m found }`;
/** In `router`: without `compress`, the request would have gone directly to the instance. */
export const isGzipOfGet = '{ var(txn.gzip) -m str repeatable }';

const leaveAlone = (condition: string): string =>
  `http-response set-header content-encoding ${mark} if { var(txn.gzip) -m found } !{ res.fhdr(content-encoding) -m found } ${condition}`;

/** For `router` and `marker`. */
export const receiveGzip = [
  `http-request set-var(txn.gzip) req.fhdr(${gzipHeader})`,
  `http-request del-header ${gzipHeader}`,
  // After a switch or a repetition, the response may come from a release without `compress`.
  leaveAlone(`!${compresses}`),
  leaveAlone('!{ srv_name -m str app }'),
  leaveAlone(`{ res.hdr_val(content-length) lt ${bytesMin} }`),
  // These versions keep the last bytes of a chunk until the next one arrives.
  ...['.if version_before(3.0)', leaveAlone('!{ res.fhdr(content-length) -m found }'), '.endif'],
];

const compress = [
  'compression algo gzip',
  `compression type ${types.join(' ')}`,
  // Otherwise the kernel may keep a small chunk for 200 ms.
  'option http-no-delay',
  `http-response del-header content-encoding if { res.fhdr(content-encoding) -m str ${mark} }`,
  // The application's ranges count the bytes before compression.
  'http-response del-header accept-ranges if { res.comp }',
  // A cache copies the headers of a 304 into the response that it keeps, which may be a compressed one.
  'http-response add-header vary Accept-Encoding if { status 304 } !{ res.hdr(vary) -i -m str accept-encoding }',
  'http-request set-var(txn.weak_etag) bool(1) if { req.fhdr(if-none-match) -m beg W/ }',
  `http-response replace-header etag '^(".*)' 'W/\\1' if { status 304 } { var(txn.weak_etag) -m found }`,
];

export const gzipBackend = (input: ProxyInput): string =>
  section('backend gzip', [
    ...compress,
    `http-request set-header ${gzipHeader} once`,
    `http-request set-header ${gzipHeader} repeatable if ${isRepeatable} !${isOnce}`,
    ...hopRules(input),
  ]);

/** It lies beside the hop's socket, where no other program can reach it. */
export const markerSocket = ({ binds }: ProxyInput): string => `${bind(binds.hop)}.marker`;
/** The variables that `marker` needs for its choice and its log. Only the last can have a slash. */
const passed = ['service', 'backend', 'kind', 'text', 'host'];

/** For `marker`, behind `receiveGzip`. */
export const receivePassed = passed.map(
  (name, at) =>
    `http-request set-var(txn.${name}) var(txn.gzip),field(${at + 1},/${name === passed.at(-1) ? ',0' : ''})`,
);

export const gzipGetBackend = (input: ProxyInput): string =>
  section('backend gzip-get', [
    ...compress,
    ...leaveToNextFrontend,
    `http-request set-header ${gzipHeader} ${passed.map((name) => `%[var(txn.${name})]`).join('/')}`,
    `server marker ${markerSocket(input)} ${pooled}`,
  ]);
