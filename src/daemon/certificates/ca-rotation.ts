/**
 * CA rotation in a running cluster. One record in the store holds the current step, and every node follows it
 * (follow-ca-rotation.ts). The next step begins only when every online node has completed the previous one
 * (design/access.md).
 */
import { z } from 'zod';
import { checkTrust, fingerprint, type Issuer, issuers, readTrust, type Trust, trustSchema } from '../../api/trust.ts';
import { parseAs } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import {
  type CaProgress,
  type CaStep,
  caSteps,
  continueRotationCommand,
  lateNodes,
} from '../../cluster/members/ca-steps.ts';
import type { MemberRequest } from '../../cluster/members/client-requests.ts';
import { ClusterError } from '../../errors.ts';
import type { Membership, NodeInfo } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';
import type { IssuerDeps } from './issue.ts';
import { resealVoterKeys } from './vault.ts';

const pems = z.string().min(1).max(32_768);
export const caRotationSchema = z.looseObject({
  v: z.literal(1),
  id: z.string().min(1),
  step: z.enum(caSteps),
  at: z.string(),
  by: z.string(),
  /** The new CAs, or the old ones if the rotation was cancelled. */
  trust: trustSchema,
  /** The CAs that are trusted in this step, as concatenated PEM. */
  trusted: z.strictObject({ nodes: pems, etcd: pems, peers: pems }),
  /** The new CA keys, encrypted for the old node CA, whose key the voters hold. Empty once all voters have them. */
  issuing: z.string(),
});
export type CaRotationRecord = z.infer<typeof caRotationSchema>;

/**
 * Returns null if there has been no rotation. Throws ClusterError 'unavailable', or 'operator-needed' for an invalid
 * record.
 */
export async function readCaRotation(
  store: Pick<Store, 'get'>,
): Promise<{ change: CaRotationRecord; modRevision: number } | null> {
  const kv = await store.get(keys.cas);
  if (kv === null) return null;
  const parsed = parseAs(kv.value, caRotationSchema);
  if ('value' in parsed) return { change: parsed.value, modRevision: kv.modRevision };
  const next = 'a newer release may have written it: continue with that release';
  throw new ClusterError('operator-needed', 'the CA rotation record in the store is invalid', {
    seen: parsed.problem,
    next,
  });
}

/** Returns the CAs that clients must trust, in PEM: old and new during a rotation. Throws as `readCaRotation` does. */
export async function trustedByClients(store: Pick<Store, 'get'>, nodes: { certPem: string }): Promise<string> {
  return (await readCaRotation(store))?.change.trusted.nodes ?? nodes.certPem;
}

export interface CaRotationDeps extends IssuerDeps {
  membership: Pick<Membership, 'getAllNodes'>;
}

/**
 * Takes the requested step. Repeating it changes nothing.
 * Throws ClusterError 'refused' with the nodes that are not ready, 'update-running', 'usage', or 'config' for an older
 * cluster with a single CA.
 */
export async function advanceCaRotation(
  deps: CaRotationDeps,
  request: Extract<MemberRequest, { do: 'change-cas' }>,
  by: string,
): Promise<CaProgress> {
  const { store, clock, logger } = deps;
  const found = await readCaRotation(store);
  const now = found?.change;
  const isBegin = request.step === 'trust';
  if (now !== undefined && now.step === request.step && !isBegin) return now;
  const next = isBegin
    ? await begin(deps, request, now)
    : now?.step === 'trust' && request.step === 'done'
      ? cancel(now, deps.data)
      : follow(now, request.step, await deps.membership.getAllNodes());
  const change: CaRotationRecord = { ...next, at: clock.wallIso(), by };
  const resealed = await resealVoterKeys(store, deps.data, change.trusted.nodes);
  const compares = [
    ...resealed.compares,
    { key: keys.cas, modRevision: found?.modRevision ?? 0 },
    { key: keys.update, modRevision: 0 },
  ];
  if ((await store.txn(compares, [{ put: keys.cas, value: JSON.stringify(change) }, ...resealed.ops])) === 0) {
    const runs = (await store.get(keys.update)) !== null;
    const seen = runs ? 'an update is running' : 'another request changed the rotation first';
    throw new ClusterError(runs ? 'update-running' : 'conflict', `the CAs were not changed: ${seen}`, {
      next: 'try again when it has finished',
    });
  }
  logger.warn({ id: change.id, step: change.step, by }, 'CA rotation advanced');
  return change;
}

/** All voters must be online, because one that misses the rotation could never connect to the others again. */
async function begin(
  { data, membership, clock }: CaRotationDeps,
  { trust, issuing }: Extract<MemberRequest, { do: 'change-cas' }>,
  now: CaRotationRecord | undefined,
): Promise<CaRotationRecord> {
  if (now !== undefined && now.step !== 'done') {
    throw new ClusterError('refused', 'a CA rotation is already in progress', {
      seen: `${now.by} started it; it is at step "${now.step}"`,
      next: `continue it: ${continueRotationCommand(now.step)}`,
    });
  }
  const old = readTrust(data);
  const parsed = trustSchema.safeParse(trust);
  if (!parsed.success || !issuing || parsed.data.clusterId !== old.clusterId) {
    throw new ClusterError('usage', 'these CAs are not valid for this cluster', { wanted: `CAs for ${old.clusterId}` });
  }
  checkTrust(parsed.data, fingerprint(parsed.data.root));
  refuseOfflineVoters(await membership.getAllNodes());
  const trusted = both(old, parsed.data);
  return { v: 1, id: clock.randomId(4), step: 'trust', at: '', by: '', trust: parsed.data, trusted, issuing };
}

/**
 * Cancels the rotation. All nodes still present certificates of the old CAs, so each can drop the new CAs at any time.
 * This also works while a voter is offline.
 */
function cancel(now: CaRotationRecord, data: string): CaRotationRecord {
  const old = readTrust(data);
  return { ...now, step: 'done', trust: old, trusted: old.authorities, issuing: '' };
}

function refuseOfflineVoters(nodes: readonly NodeInfo[]): void {
  const offlineVoters = nodes.filter(({ role, status }) => role === 'voter' && status === 'offline');
  if (offlineVoters.length === 0) return;
  const names = offlineVoters.map(({ nodeId }) => nodeId).join(', ');
  throw new ClusterError('refused', `${names} would miss the CA rotation`, {
    seen: `offline: ${names}`,
    wanted: 'all voters online',
    next: 'bring it back online, or remove it: claudecluster nodes remove NODE --dead',
  });
}

function both(old: Trust, fresh: Trust): CaRotationRecord['trusted'] {
  const pair = (issuer: Issuer): [Issuer, string] => [issuer, old.authorities[issuer] + fresh.authorities[issuer]];
  return Object.fromEntries(issuers.map(pair)) as CaRotationRecord['trusted'];
}

/** Throws ClusterError 'refused' if an online node has not completed the previous step. */
function follow(now: CaRotationRecord | undefined, step: CaStep, nodes: readonly NodeInfo[]): CaRotationRecord {
  if (now === undefined || caSteps.indexOf(step) !== caSteps.indexOf(now.step) + 1) {
    throw new ClusterError('refused', `"${step}" is not the next step`, {
      seen: now === undefined ? 'no CA rotation in progress' : `the rotation is at step "${now.step}"`,
      next: 'claudecluster ca status',
    });
  }
  refuseOfflineVoters(nodes);
  const late = lateNodes(nodes, now);
  if (late.length > 0) {
    throw new ClusterError('refused', `not every node is at "${now.step}" yet`, {
      seen: late.join(', '),
      next: 'wait for them or check their logs; to remove a failed node: claudecluster nodes remove NODE --dead',
    });
  }
  const rest = step === 'drop' || step === 'done' ? { trusted: now.trust.authorities, issuing: '' } : {};
  return { ...now, ...rest, step };
}
