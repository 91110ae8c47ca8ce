/** HAProxy's backends, which lead to the instances on this host and on others. */
import { sumBy } from '../../base/sum.ts';
import type { HealthCheckSpec } from '../../ports/services.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { isPort } from '../../services/proxy-settings.ts';
import { isHost, isNodeId } from '../../services/site.ts';
import { withNamedConnections } from './direct-post.ts';
import { checkGridMs } from './health-script.ts';
import { locationRules } from './location.ts';
import { backendOf, checked, type ServedService, upstreamNames } from './maps.ts';
import {
  longestTimeoutMs,
  onceHeader,
  type ProxyInput,
  peerTls,
  pooled,
  section,
  serverTimeout,
  toRouter,
} from './sections.ts';
import { standings, waitMs } from './wait-script.ts';

/** The first refused connection marks a server down, so that the request's next attempt goes elsewhere. */
const observed = `rise 1 observe layer4 error-limit 1 on-error mark-down ${pooled}`;
const drainOn404 = 'http-check disable-on-404';
/** A line has at most 64 words, and a check must fit into one buffer. */
const checkHeadersMax = 18;
const checkBytesMax = 12_000;

/** One word of the configuration, whatever ASCII characters it has. */
const word = (text: string): string =>
  text.replace(/[^\w/.:-]/g, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`);

/** For a backend that leads to another frontend of this proxy, which ends the request and logs it. */
export const leaveToNextFrontend = [
  // A request may wait there, and then has the whole timeout of its service. The minute is for its retries.
  `timeout server ${waitMs + longestTimeoutMs + 60_000}ms`,
  'http-request set-log-level silent',
];

/**
 * When the application closes its connection without a response, HAProxy may silently close the client's too, and the
 * client repeats its POST. Behind the hop, each request is the first of its connection. It therefore gets a 502
 * instead, and never a pooled connection that the application may be closing.
 */
export const hopRules = (input: ProxyInput): string[] => [
  'option http-server-close',
  ...leaveToNextFrontend,
  `http-request set-header ${onceHeader} %[uuid]`,
  `http-request track-sc0 req.fhdr(${onceHeader}) table hop`,
  `server router ${toRouter(input)}`,
];

export const hopBackend = (input: ProxyInput): string =>
  section('backend hop', [
    // It has the open requests, from which wait-script.ts learns that a waiting client has left.
    'stick-table type string len 36 size 16k expire 70s store conn_cur',
    ...hopRules(input),
  ]);

/** The other side may close a pooled connection at any time. `router` turns the second reason off for most requests. */
const retryOn = 'retry-on conn-failure empty-response';

/** health-script.ts explains the three backends of an upstream. */
export function localBackends(input: ProxyInput, { name, route }: ServedService): string[] {
  return upstreamNames.flatMap((upstream) => {
    const { port, health, requestTimeoutMs } = route?.upstreams[upstream] ?? {};
    if (health === undefined) return [];
    const { lines, kind } = healthCheck(name, health, port);
    const backend = backendOf(name, upstream);
    const address = `127.0.0.1:${checked(port, isPort)}`;
    // `observe` needs a check. The script enables it only for this kind, and HAProxy also wakes up for a disabled one.
    const interval = kind === 'other-port' ? `${checkGridMs}ms` : '1h';
    return [
      section(`backend ${backend}`, [
        retryOn,
        // A retry avoids the previous server, so the only repetition of a request happens behind `router`.
        'balance first',
        'retries 1',
        ...serverTimeout(requestTimeoutMs),
        ...locationRules,
        ...withNamedConnections(`server app ${address} check inter ${interval} ${observed}`),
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
export function healthCheck(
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

/** Each check is a TLS handshake, so a host sends only about five a second, however many services it has. */
export const peerCheckMs = (sites: ServedService['site'][]): number =>
  2_000 * Math.ceil(sumBy(sites, ({ forwardTo }) => forwardTo.length) / 10);

export function peerBackends(input: ProxyInput, { name, site }: ServedService): string[] {
  if (site.forwardTo.length === 0) return [];
  const everyMs = peerCheckMs(input.services.map((service) => service.site));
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
      // It includes the TLS handshake, and the end of a move begins one for each request that has waited.
      'timeout connect 10s',
      ...serverTimeout(site.requestTimeoutMs),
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
