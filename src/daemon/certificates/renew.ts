/**
 * Renews a node's certificates long before they expire, without a restart: at each handshake etcd reads the files, and
 * our own connections read `tls`. A voter issues its own certificates; a worker asks a voter (design/access.md).
 */
import { readFileSync } from 'node:fs';
import { isPem } from '../../api/pem-files.ts';
import { loadPems, loadTls, type Tls } from '../../api/tls.ts';
import { type CertificateLifetime, lifetimeOf, renewalMs } from '../../api/validity.ts';
import type { LivePem } from '../../base/live-tls.ts';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import type { VoterExchange } from '../../cluster/members/ask-voters.ts';
import { type RenewAnswer, type RenewRequest, renewAnswerSchema } from '../../cluster/members/node-requests.ts';
import { memberRecordSchema } from '../../cluster/members/records.ts';
import { certificateLifeMs, etcdTlsPaths, type NodeConfig } from '../../config/node.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { issueNodeCertificates, type NodeCertificateRequest, type NodeCertificates } from './issue.ts';
import { readKeys, requestsFor, writeCertificates } from './own-files.ts';

/** Bounds of the poll interval, in ms. Within them it is a hundredth of the lifetime, which is short in tests. */
const pollMs = { least: 200, most: 60_000 };

/** The live credentials of this process: the node's, and on a voter those for etcd. */
export interface Credentials {
  config: NodeConfig;
  tls: Tls;
  etcdTls?: LivePem;
}

/** Reads the certificate files again. The next handshake uses them. */
export function reloadCredentials({ config, tls, etcdTls }: Credentials): void {
  Object.assign(tls, loadTls(config.tls));
  if (etcdTls !== undefined) Object.assign(etcdTls, loadPems(etcdTlsPaths(config)));
}

export interface RenewalDeps extends Credentials {
  /** Throws ClusterError; the renewal is then retried later. */
  issue(requests: NodeCertificateRequest['requests']): Promise<NodeCertificates>;
  clock: Clock;
  logger: Logger;
}

export interface Renewal {
  /** Renews immediately. Returns the new expiry in ISO 8601. Throws ClusterError. */
  renew(): Promise<string>;
  /** Renews on schedule until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void>;
}

/**
 * A certificate that is not yet valid in this many consecutive polls was issued by a clock that was ahead. The wait
 * lets the local clock synchronise if it is behind after a boot.
 */
const tooEarlyPolls = 10;

const wallMs = (clock: Pick<Clock, 'wallIso'>): number => Date.parse(clock.wallIso());
/** A random number from 0 to 1. */
const randomFraction = (clock: Pick<Clock, 'randomId'>): number => Number.parseInt(clock.randomId(4), 16) / 2 ** 32;

export function createRenewal(deps: RenewalDeps): Renewal {
  const { config, tls, issue, clock, logger } = deps;
  let lastError = '';

  const renew = async (): Promise<string> => {
    writeCertificates(config, await issue(await requestsFor(readKeys(config))));
    reloadCredentials(deps);
    const until = new Date(lifetimeOf(tls.cert).endsMs).toISOString();
    logger.info({ until }, 'the certificates of this node were renewed');
    lastError = '';
    return until;
  };
  const tryRenew = (life: CertificateLifetime): Promise<unknown> =>
    renew().catch((thrown: unknown) => {
      const { message, detail } = asClusterError(thrown);
      // An early failure is no cause for a warning, because half the lifetime remains.
      const isLate = life.endsMs - wallMs(clock) < (life.endsMs - life.issuedMs) / 4;
      if (message !== lastError || isLate) {
        const fields = { error: message, seen: detail.seen, until: new Date(life.endsMs).toISOString() };
        logger[isLate ? 'warn' : 'info'](fields, 'the certificates of this node are not renewed yet');
      }
      lastError = message;
    });

  return {
    renew,
    async run(signal) {
      const jitter = randomFraction(clock);
      let tooEarly = 0;
      while (!signal.aborted) {
        const life = lifetimeOf(tls.cert);
        tooEarly = wallMs(clock) < life.fromMs ? tooEarly + 1 : 0;
        if (wallMs(clock) >= renewalMs(life, jitter) || tooEarly >= tooEarlyPolls) await tryRenew(life);
        const hundredth = (life.endsMs - life.issuedMs) / 100;
        await clock.sleep(Math.min(pollMs.most, Math.max(pollMs.least, hundredth)), signal);
      }
    },
  };
}

/** Issues a voter's certificates with its own CA keys. Throws ClusterError 'config' if it has none. */
export function issueOwn(config: NodeConfig, data: string): RenewalDeps['issue'] {
  const { nodeId, advertise, etcd } = config;
  const forEtcd = etcd === undefined || 'endpoints' in etcd ? [] : [etcd.client, etcd.peer];
  const lifeMs = certificateLifeMs(config);
  return (requests) => issueNodeCertificates(data, { nodeId, addresses: [advertise, ...forEtcd], requests, lifeMs });
}

/**
 * Checks the membership first, so that a removed voter does not readmit itself. If the store does not respond, the
 * voter renews anyway, because the others may be offline for longer than certificates last.
 * Throws ClusterError 'refused', and what `issue` throws.
 */
export function issueAsMember(
  store: Pick<Store, 'get'>,
  nodeId: string,
  issue: RenewalDeps['issue'],
): RenewalDeps['issue'] {
  return async (requests) => {
    const isRemoved = (await store.get(keys.member(nodeId)).catch(() => undefined)) === null;
    if (!isRemoved) return issue(requests);
    const next = 'run claudecluster leave on this host, then join again';
    throw new ClusterError('refused', `${nodeId} was removed from the cluster`, { nodeId, next });
  };
}

/**
 * Renews a voter's certificates before it connects or serves, so that a cluster starts even after they have expired.
 * Never rejects: the parts that need the certificates report their own errors.
 */
export async function renewAtStart({
  config,
  data,
  clock,
  logger,
}: Pick<RenewalDeps, 'config' | 'clock' | 'logger'> & { data: string }): Promise<void> {
  if (config.role === 'worker' || isPem(config.tls.cert)) return;
  try {
    if (wallMs(clock) < renewalMs(lifetimeOf(readFileSync(config.tls.cert)), 1)) return;
    writeCertificates(config, await issueOwn(config, data)(await requestsFor(readKeys(config))));
    logger.info({}, "renewed this node's old certificates at startup");
  } catch (thrown) {
    const error = asClusterError(thrown, 'config');
    logger.warn({ error: error.message, seen: error.detail.seen }, "cannot renew this node's certificates at startup");
  }
}

/** Gets a worker's certificate from any voter that can issue it. Throws ClusterError 'unavailable' if none can. */
export function issueByVoter(nodeId: string, voters: VoterExchange): RenewalDeps['issue'] {
  return async ({ node: request }) => {
    const asked = JSON.stringify({ ask: 'certify', request } satisfies RenewRequest);
    const reply = parseAs((await voters.ask(asked, isAnswer)) ?? '', renewAnswerSchema);
    if ('value' in reply) return { node: reply.value.certificate };
    throw new ClusterError('unavailable', `no voter can renew the certificate of ${nodeId} now`, {
      nodeId,
      seen: voters.silent() || 'no voter is known',
      next: 'the node retries automatically while its certificate is valid',
    });
  };
}

const isAnswer = (text: string): boolean => 'value' in parseAs(text, renewAnswerSchema);

/**
 * Handles a worker's renewal on a voter, with the registered name and address. Never issues a certificate for etcd,
 * which would give the worker the whole store. Throws ClusterError 'not-found', 'usage', 'config'.
 */
export async function renewWorkerCertificate(
  { store, data, lifeMs }: { store: Pick<Store, 'get'>; data: string; lifeMs: number },
  nodeId: string,
  { request }: RenewRequest,
): Promise<RenewAnswer> {
  const kv = await store.get(keys.member(nodeId));
  const member = parseAs(kv?.value ?? '', memberRecordSchema);
  if ('problem' in member) throw new ClusterError('not-found', `${nodeId} is not a node of this cluster`, { nodeId });
  const asked = { nodeId, addresses: [member.value.address], requests: { node: request }, lifeMs };
  return { certificate: (await issueNodeCertificates(data, asked)).node };
}
