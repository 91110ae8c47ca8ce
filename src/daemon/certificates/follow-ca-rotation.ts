/**
 * Applies the current step of a CA rotation on this node, and reports the progress in its heartbeat. The next poll
 * repeats an interrupted step: files are replaced atomically, and only if they differ.
 */
import { createPublicKey, X509Certificate } from 'node:crypto';
import { type IssuingKeys, readIssuingCas, readTrust, writeIssuingKeys, writeTrust } from '../../api/trust.ts';
import { unseal } from '../../base/sealed.ts';
import { keys } from '../../base/store-keys.ts';
import { caProgressMarker, caSteps } from '../../cluster/members/ca-steps.ts';
import type { News } from '../../cluster/members/news.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { Store } from '../../ports/store.ts';
import { keepPolling, whenChanged } from '../polling.ts';
import { type CaRotationRecord, readCaRotation } from './ca-rotation.ts';
import { readAuthorities, writeAuthorities } from './own-files.ts';
import { type Credentials, reloadCredentials } from './renew.ts';

export interface FollowRotationDeps extends Credentials {
  clock: Clock;
  logger: Logger;
  renew(): Promise<string>;
  /** Reports this node's progress in its heartbeat. */
  reportProgress(marker: string): void;
}

export interface VoterRotationDeps extends FollowRotationDeps {
  store: Store;
  data: string;
  /** True if the voter runs an etcd member, which reads its trusted CAs only at startup. */
  hasMember: boolean;
  /** Takes the voter hold and restarts the daemon. Throws ClusterError if that is not possible now. */
  restart(): Promise<void>;
  /** Cancels a pending restart: the rotation was cancelled before this voter's turn. */
  cancelRestart(): Promise<void>;
  /** Forwards the step to the workers. */
  forwardToWorkers(news: NonNullable<News['cas']>): void;
}

/** Poll interval, in ms. The watch reports most changes sooner. */
const pollMs = 5_000;

/** True if node certificates come from the new CAs in this step. */
const reissues = (step: CaRotationRecord['step']): boolean => caSteps.indexOf(step) >= caSteps.indexOf('reissue');

function isIssuedBy(cert: Buffer, authority: string): boolean {
  return new X509Certificate(cert).verify(new X509Certificate(authority).publicKey);
}

/** Follows rotations on a voter until `signal` aborts. Never rejects. */
export function followCaRotation(deps: VoterRotationDeps, signal: AbortSignal): Promise<void> {
  const { store, clock, logger, config, tls, data, hasMember } = deps;
  // The CAs that this process and its etcd loaded at startup.
  const atStart = readAuthorities(config);
  let waitsForTurn = false;
  const poll = async (): Promise<void> => {
    const found = await readCaRotation(store);
    // A removed voter must not decrypt the new keys with its old ones.
    if (found === null || (await store.get(keys.member(config.nodeId))) === null) return;
    const { change } = found;
    const { id, step, trust, trusted } = change;
    if (writeAuthorities(config, trusted)) reloadCredentials(deps);
    if (step !== 'trust') installIssuingKeys(data, change);
    if (reissues(step) && !isIssuedBy(tls.cert, trust.authorities.nodes)) await deps.renew();
    deps.forwardToWorkers({ id, step, trusted: trusted.nodes, issuer: trust.authorities.nodes });
    const now = readAuthorities(config);
    if (hasMember && (now.etcd !== atStart.etcd || now.peers !== atStart.peers)) {
      waitsForTurn = true;
      await deps.restart();
      waitsForTurn = false;
      return;
    }
    if (waitsForTurn) await deps.cancelRestart();
    waitsForTurn = false;
    deps.reportProgress(caProgressMarker(change));
  };
  const onFailure = (thrown: unknown): void => {
    const { message, detail } = asClusterError(thrown);
    logger.info({ error: message, seen: detail.seen }, 'CA rotation step not completed, retrying');
  };
  return whenChanged({ store, clock, prefix: keys.cas, everyMs: pollMs, poll, onFailure }, signal);
}

/** Makes this voter issue certificates with the new CAs. */
function installIssuingKeys(data: string, { trust, issuing }: CaRotationRecord): void {
  if (readTrust(data).root === trust.root) return;
  const { nodes } = readIssuingCas(data);
  // After a crash between the two writes, the new keys are already there.
  const hasNewKeys = createPublicKey(nodes.keyPem).equals(new X509Certificate(trust.authorities.nodes).publicKey);
  if (!hasNewKeys) writeIssuingKeys(data, JSON.parse(unseal(issuing, nodes.keyPem)) as IssuingKeys);
  writeTrust(data, trust);
}

/** Follows rotations on a worker. Its voter sends the CAs to trust and issues its new certificate. */
export function createWorkerCaRotation(deps: FollowRotationDeps) {
  const { config, tls, clock, logger } = deps;
  let wanted: News['cas'];
  let reported = '';
  let wake = (): void => undefined;
  const follow = async ({ id, step, trusted, issuer }: NonNullable<News['cas']>): Promise<string> => {
    if (writeAuthorities(config, { nodes: trusted })) reloadCredentials(deps);
    if (reissues(step) && !isIssuedBy(tls.cert, issuer)) await deps.renew();
    return caProgressMarker({ id, step });
  };
  const poll = async (): Promise<void> => {
    if (wanted !== undefined && reported !== caProgressMarker(wanted)) reported = await follow(wanted);
    if (reported !== '') deps.reportProgress(reported);
  };
  const watch = (onChange: () => void): void => {
    wake = onChange;
  };
  const onFailure = (thrown: unknown): void =>
    logger.info({ error: asClusterError(thrown).message }, 'CA rotation step not completed, retrying');
  return {
    onNews({ cas }: News): void {
      wanted = cas;
      wake();
    },
    /** Runs until `signal` aborts. Never rejects. */
    run: (signal: AbortSignal) => keepPolling({ clock, everyMs: pollMs, poll, watch, onFailure }, signal),
  };
}
