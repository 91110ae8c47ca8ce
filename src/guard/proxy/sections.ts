/** What the sections of HAProxy's configuration share. */
import { isRequestTimeout, specRanges } from '../../release/service-spec.ts';
import type { PeerRecord, ProxySetup } from './files.ts';
import { checked, type ServedService } from './maps.ts';

export interface ProxyInput extends ProxySetup {
  services: ServedService[];
  peer: PeerRecord | null;
}

export const section = (head: string, lines: (string | false)[]): string =>
  [head, ...lines.filter((line) => line !== false)].join('\n  ');

export const page = (status: number, text: string): string =>
  `status ${status} content-type text/plain hdr cache-control no-store string "${text}\\n"`;

export const bind = (address: string): string => checked(address, /^[\w@/.:[\]-]+$/);

/** How long an application may be silent. streams.ts also applies the default to the workers of an older release. */
export const [defaultTimeoutMs, longestTimeoutMs] = specRanges.requestTimeoutMs;

/** For a backend of one service. It is a setting and no rule, so no request pays for it. */
export const serverTimeout = (ms: number | undefined): string[] =>
  ms === undefined ? [] : [`timeout server ${checked(ms, isRequestTimeout)}ms`];

/** The options of a server whose idle connections serve later requests. */
export const pooled = 'pool-max-conn 256 pool-purge-delay 1s';

export const peerTls = 'ssl crt peer.pem ca-file peer-ca.pem verify required';

/** The PROXY protocol tells `router` on which port the request arrived. */
export const toRouter = ({ binds }: ProxyInput): string => `${bind(binds.hop)} send-proxy-v2 pool-max-conn 0`;

/** The request must not be repeated. `router` sets it for other hosts, because it may have reached a process already. */
export const onceHeader = 'x-forwarded-once';
export const isOnce = `{ req.fhdr(${onceHeader}) -m found }`;
/** GET and HEAD. HAProxy cannot repeat a body. */
export const isRepeatable = 'METH_GET { req.body_size eq 0 }';
export const isWebSocket = '{ req.fhdr(upgrade) -i -m sub websocket }';

/** A dual-stack socket reports IPv4 addresses with this prefix. `ipmask` would also turn ::1 into 0.0.0.1. */
export const unmapped = 'regsub(^::ffff:,)';
