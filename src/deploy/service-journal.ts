/** The journal of one service: the journal of updates on the service's own keys, with a deployment's rules of blame. */
import { keys } from '../base/store-keys.ts';
import { createJournal, type Journal } from '../cluster/journal/journal.ts';
import { parseRunningRecord } from '../cluster/journal/stored-record.ts';
import type { Companion } from '../cluster/journal/write-queue.ts';
import { type Change, releaseFailureKinds } from '../cluster/update/change.ts';
import { servicesProtocol } from '../cluster/update/features.ts';
import { currentTask, type EventDraft, type Failure, isDown, type UpdateRecord } from '../cluster/update/record.ts';
import { refusal } from '../cluster/update/refusals.ts';
import type { Refusal } from '../cluster/update/request.ts';
import { ClusterError } from '../errors.ts';
import type { Changes, Compare, KeyValue, Op, Store } from '../ports/store.ts';
import { emptyRelease } from '../services/base-directory.ts';
import { definitionAtBegin, definitionAtEnd, definitionOp, readDefinition } from './definition.ts';
import { protocolNeededBy } from './format.ts';
import type { DeploymentsDeps } from './hosts.ts';
import { pruneSecretsOps } from './secrets/sets.ts';
import { deploymentOf, operationOf, retires, shouldServe, withVersions } from './task-rules.ts';

const keptDeployments = 20;
const keptEvents = 15_000;
const keptBlocked = 100;

/** Marks a key that the store of a service passes on unchanged. */
const sharedMark = 'shared:';
const shared = (key: string): string => sharedMark + key;

/** Lets the journal of a service write keys outside its prefix. */
export const sharedOps = (ops: Op[]): Op[] => mapKeys([], ops, shared).ops;

function mapKeys(compares: Compare[], ops: Op[], map: (key: string) => string): { compares: Compare[]; ops: Op[] } {
  return {
    compares: compares.map((one) => ({ ...one, key: map(one.key) })),
    ops: ops.map((op) => {
      if ('put' in op) return { ...op, put: map(op.put) };
      return 'remove' in op ? { remove: map(op.remove) } : { removeAll: map(op.removeAll) };
    }),
  };
}

/** Returns a view of the store in which every key but the epoch lies below the service's prefix. */
export function serviceStore(store: Store, name: string): Store {
  const [root, own] = [`${keys.root}/`, keys.service(name)];
  const real = (key: string): string => {
    if (key.startsWith(sharedMark)) return key.slice(sharedMark.length);
    return key === keys.epoch ? key : own + key.slice(root.length);
  };
  const seen = (kv: KeyValue): KeyValue => ({ ...kv, key: kv.key.replace(own, root) });
  const seenChanges = (changes: Changes): Changes => ({ ...changes, changed: changes.changed.map(seen) });
  return {
    get: (key) => store.get(real(key)).then((kv) => kv && seen(kv)),
    list: async (prefix, options = {}) =>
      (await store.list(real(prefix), options.after ? { ...options, after: real(options.after) } : options)).map(seen),
    changes: (prefix, since) => store.changes(real(prefix), since).then(seenChanges),
    changesOf: async (asked) =>
      (await store.changesOf(asked.map((one) => ({ ...one, prefix: real(one.prefix) })))).map(seenChanges),
    put: (key, value, leaseId) => store.put(real(key), value, leaseId),
    txn: (compares, ops) => {
      const mapped = mapKeys(compares, ops, real);
      return store.txn(mapped.compares, mapped.ops);
    },
    watch: (prefix, onChange) => store.watch(real(prefix), () => onChange()),
    grantLease: (ttlSeconds, kept) => store.grantLease(ttlSeconds, kept),
    close: () => store.close(),
  };
}

/** Refuses during an update from or to a build below `needed`. `unchanged` holds until another update can have begun. */
export async function checkOwnUpdate(
  store: Store,
  needed = servicesProtocol,
): Promise<{ refusals: Refusal[]; unchanged: Compare }> {
  const kv = await store.get(keys.update);
  if (kv === null) return { refusals: [], unchanged: { key: keys.update, modRevision: 0 } };
  const { id, protocol = 1 } = parseRunningRecord(kv.value);
  const lack = protocol < servicesProtocol ? 'manage services' : 'read format 2 of this release';
  const seen = `update ${id} involves a build of claudecluster that cannot ${lack}`;
  const refused = refusal('update-running', null, seen, `protocol ${needed}`, `\`claudecluster updates watch ${id}\``);
  return {
    refusals: protocol < needed ? [refused] : [],
    unchanged: { key: keys.updateRecord(id), modRevision: 0 },
  };
}

export function createServiceJournal({ store, clock, selfNodeId, logger }: DeploymentsDeps, name: string): Journal {
  const atBegin: Companion = async (record) => {
    const { action, settings } = deploymentOf(record);
    const [{ definition, unchanged }, update] = await Promise.all([
      readDefinition(store, name),
      checkOwnUpdate(store, protocolNeededBy(action, settings)),
    ]);
    const [refused] = update.refusals;
    if (refused !== undefined) throw new ClusterError('update-running', refused.seen, { next: refused.next });
    const marks = [keys.deploying(name), keys.lastDeployment].map((put) => ({ put, value: JSON.stringify(record.id) }));
    return mapKeys(
      [unchanged, update.unchanged],
      [definitionOp(definitionAtBegin(definition, record)), ...marks],
      shared,
    );
  };

  const atEnd: Companion = async (record) => {
    const { definition, unchanged } = await readDefinition(store, name);
    const next = definitionAtEnd(definition ?? definitionAtBegin(null, record), record);
    const { compares, ops } = mapKeys([unchanged], [definitionOp(next), { remove: keys.deploying(name) }], shared);
    if (record.deployment?.action === 'secrets' || next.removedAt !== null)
      ops.push(...sharedOps(await pruneSecretsOps(store, name, [next.secrets?.revision ?? ''])));
    // Every blocked release has failed without the new secrets, which may be all that it lacked.
    const hasNewSecrets = record.deployment?.action === 'secrets' && record.outcome === 'committed';
    if (next.removedAt !== null || hasNewSecrets) ops.push({ removeAll: keys.quarantine });
    else if (record.deployment?.blocked === true) {
      const blocked = (await journal.quarantined()).sort((one, two) => (one.at < two.at ? 1 : -1));
      ops.push(...blocked.slice(keptBlocked).map(({ buildHash }) => ({ remove: keys.quarantined(buildHash) })));
    }
    return { compares, ops };
  };

  const journal = createJournal(serviceStore(store, name), clock, selfNodeId, logger, keptDeployments, {
    atBegin,
    atEnd,
    keptEvents,
  });
  return {
    ...journal,
    change: (id, epoch, change) => journal.change(id, epoch, (now) => asDeployment(now, change(now))),
  };
}

/** Adapts a change that update/change.ts computed. */
function asDeployment(before: UpdateRecord, change: Change): Change {
  let { record } = change;
  if (record.revertBegun && !before.revertBegun) {
    const untouched = before.tasks
      .filter(({ phase }) => phase === 'pending' || phase === 'staged')
      .map(({ nodeId }) => nodeId);
    // A pause was meant for the new release. It must not keep hosts on a release that has failed.
    const requested = record.requested === 'pause' ? null : record.requested;
    record = { ...record, requested, deployment: { ...deploymentOf(record), untouched } };
  }
  const quarantine = reasonToBlock(record);
  if (quarantine !== null) record = { ...record, deployment: { ...deploymentOf(record), blocked: true } };
  const events = change.events
    .filter((event) => isNews(before, event))
    .map((event) => ({ ...event, text: withVersions(record, textOf(record, event)) }));
  return { record, events, quarantine };
}

/** Only a rollback that a node reported without an excuse blocks a release, and only if it stopped the deployment (P10). */
function reasonToBlock(record: UpdateRecord): Failure | null {
  const { blocked, isCurrent, isOriginal } = deploymentOf(record);
  if (blocked === true || isCurrent === true || isOriginal === true || record.failure === null) return null;
  for (const task of record.tasks) {
    const { nodeId, phase, direction, failure, stateBefore } = task;
    if (phase !== 'rolled-back' || direction !== 'forward' || failure === null || retires(task)) continue;
    const counts = !isDown(stateBefore) || nodeId === record.failure.nodeId;
    if (counts && releaseFailureKinds.includes(failure.kind)) return failure;
  }
  return null;
}

/** Drops repeated steps, steps that only announce the next event, and waits for a command in progress (P12). */
function isNews(before: UpdateRecord, { step, waiting }: EventDraft): boolean {
  if (waiting !== undefined) return waiting.code !== 'response' && waiting.code?.startsWith('step-') !== true;
  switch (step?.kind) {
    case 'stage':
      return step.attempt === 1 && step.release !== emptyRelease;
    case 'drain':
      return currentTask(before, step.nodeId).phase === 'staged';
    case 'activate':
      return currentTask(before, step.nodeId).phase === 'draining';
    case 'rollback':
      return currentTask(before, step.nodeId).phase !== 'rolling-back';
    default:
      return step === undefined || step.kind === 'canaryPassed' || step.kind === 'revert';
  }
}

function textOf(record: UpdateRecord, { kind, nodeId, step, phase, text }: EventDraft): string {
  if (kind === 'leader') return `${nodeId} is now the leader (epoch ${record.epoch}) and continues the deployment`;
  if (step?.kind === 'revert') return 'revert the hosts already deployed';
  const task = record.tasks.findLast((one) => one.nodeId === nodeId);
  if (task === undefined) return text;
  const operation = retires(task) ? 'retire' : operationOf(record, task);
  if (step?.kind === 'drain')
    return step.drainMs === undefined ? `take the host hold on ${nodeId}` : `take ${nodeId} out of rotation`;
  if (phase === 'rolled-back')
    return `${nodeId}: ${task.from?.buildHash === emptyRelease ? 'stopped again' : 'rolled back'}`;
  if (operation === null) {
    if (task.from?.buildHash !== task.to) return text;
    const secrets = `the ${task.direction === 'forward' ? 'new' : 'previous'} secrets`;
    if (step?.kind === 'activate') return `restart ${record.service} on ${nodeId} with ${secrets}`;
    return phase === 'trial' ? `${nodeId}: healthy with ${secrets}, on trial` : text;
  }
  if (step?.kind === 'activate') return `${operation} ${record.service} on ${nodeId}`;
  if (phase === 'trial') return `${nodeId}: ${shouldServe(record, task) ? 'healthy' : 'stopped'}`;
  return phase === 'committed' ? `${nodeId}: ${shouldServe(record, task) ? 'stable' : 'done'}` : text;
}
