/** Begins a snapshot or a test on one host and records its result, for a schedule, a user or a migration. */
import { listPings } from '../../cluster/notifications/pings.ts';
import { listReceivers } from '../../cluster/notifications/receivers.ts';
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type {
  ReceiverNames,
  ServiceSettings,
  SnapshotOrder,
  SnapshotReason,
  TaskStatus,
} from '../../ports/snapshots.ts';
import { statusOfTask } from '../../services/messages/snapshots.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { readRecord as readCertificate } from '../domains/certificates/stored.ts';
import { namesOf } from '../domains/rules.ts';
import { isOnline } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { schedulesOf } from '../schedules/views.ts';
import type { SnapshotSettings } from './api.ts';
import type { TaskHost } from './keys.ts';
import { pastMovesOf } from './move/state.ts';
import { policyOf } from './pruning.ts';
import { pruningScope } from './restore/state.ts';
import { committedOn, throwFirst, whyUnsupported } from './rules.ts';
import { changeRecord, recordFor, rememberSave, withResult } from './stored.ts';
import { orderFor, startTask, stopTask } from './tasks.ts';

/** The tasks that may wait on one host. */
const maxRunning = 8;

/** 'change' follows a new release or new secrets. Its snapshot is kept like a scheduled one. */
export type Purpose = SnapshotReason | 'change' | 'test';

/** Throws ClusterError 'refused' while they are off. */
export function snapshotsOf({ name, snapshots }: Pick<Definition, 'name' | 'snapshots'>): SnapshotSettings {
  if (snapshots !== undefined) return snapshots;
  const next = `claudecluster snapshots setup ${name} --repository URL --restore-file FILE`;
  throw new ClusterError('refused', `snapshots of ${name} are off`, { next });
}

/** Records the task, and then starts it. Throws ClusterError; a refusal is also recorded as its result. */
export async function beginTask(
  deps: GatherDeps,
  definition: Definition,
  host: TaskHost,
  { id, purpose, final }: { id: string; purpose: Purpose; final?: { release: string } },
  nowMs = Date.parse(deps.clock.wallIso()),
): Promise<void> {
  const settings = snapshotsOf(definition);
  const { nodeId } = host.node;
  if (purpose === 'migration') await dropSavesAfterChange(deps, host);
  await changeRecord(deps, host, (stored) => {
    const record = recordFor(settings, stored, nowMs);
    const { running } = record;
    if (running.some((one) => one.id === id)) return record;
    if (running.length >= maxRunning)
      throw new ClusterError('refused', `${maxRunning} snapshots or tests wait on ${nodeId}`, {
        next: 'try again when they have ended',
      });
    if (purpose === 'test') return { ...record, running: [...running, { id, does: 'test', startedMs: nowMs }] };
    const task = {
      id,
      does: 'save',
      startedMs: nowMs,
      ...(purpose === 'change' && { followsChange: true as const }),
    } as const;
    const committed = committedOn(host.node, host.service) ?? record.committed;
    return { ...record, committed, running: [...running, task] };
  });
  try {
    throwFirst([whyUnsupported(definition)]);
    if (!isOnline(host.node)) throw new ClusterError('refused', `${nodeId} is offline`, { next: 'start that host' });
    const order = await composeOrder(deps, definition, host, purpose);
    await startTask(deps, host, id, { ...order, ...(final && { final }) });
  } catch (thrown) {
    const { code, message: why, detail } = asClusterError(thrown);
    if (!isTransient(code) && code !== 'stale-epoch')
      await recordStatus(deps, host, id, { state: 'failed', why, next: detail.next ?? '' }, nowMs);
    throw thrown;
  }
}

/** The deployment would wait for them, and its own snapshot has all that they would have. */
async function dropSavesAfterChange(deps: GatherDeps, host: TaskHost): Promise<void> {
  const { running = [] } = (await deps.snapshots()).get(`${host.service}/${host.node.nodeId}`) ?? {};
  for (const { id } of running.filter(({ followsChange }) => followsChange)) {
    // The record goes first, or the stop would count as a failure.
    await changeRecord(deps, host, (record) => {
      return record && { ...record, running: record.running.filter((one) => one.id !== id) };
    });
    await stopTask(deps, host, id);
  }
}

export async function recordStatus(
  deps: GatherDeps,
  host: TaskHost,
  id: string,
  status: TaskStatus,
  nowMs = Date.parse(deps.clock.wallIso()),
): Promise<void> {
  if (status.state === 'none' || status.state === 'running') return;
  const saved = statusOfTask('save', status);
  if (saved.state === 'succeeded') await rememberSave(deps, host, { id, result: saved.result }, nowMs);
  await changeRecord(deps, host, (record) => {
    const task = record?.running.find((one) => one.id === id);
    return record && task ? withResult(record, id, statusOfTask(task.does, status), nowMs) : record;
  });
}

async function composeOrder(
  deps: GatherDeps,
  definition: Definition,
  host: TaskHost,
  purpose: Purpose,
): Promise<SnapshotOrder> {
  const order = await orderFor(deps, host, snapshotsOf(definition).keys);
  if (purpose === 'test') return { ...order, does: 'test' };
  // Pruning locks the repository and takes long, so nobody waits for it. A pipeline must not cause it either.
  const prune = purpose === 'schedule' ? pruningScope(definition) : 'none';
  const reason = purpose === 'change' ? 'schedule' : purpose;
  const { platform = { arch: '' } } = host.node;
  return { ...order, does: 'save', reason, prune, platform, settings: await readSettings(deps, definition) };
}

/** Throws ClusterError. */
export async function readSettings(deps: GatherDeps, definition: Definition): Promise<ServiceSettings> {
  const { name, hosts, domains = [], floor } = definition;
  const moves = pastMovesOf(definition);
  const [blocked, schedules, certificates, receivers] = await Promise.all([
    deps.journalOf(name).quarantined(),
    deps.schedules(),
    Promise.all(domains.map((domain) => readCertificate(deps.store, name, domain))),
    readReceiverNames(deps),
  ]);
  return {
    hosts,
    domains,
    ...namesOf(definition),
    ownCertificates: certificates.flatMap(({ record }) => (record.certificate?.source === 'own' ? record.domain : [])),
    ...(floor && { floor }),
    blocked: blocked.map(({ buildHash }) => buildHash),
    pausedSchedules: [...schedulesOf(definition).keys()].filter((one) => schedules.get(`${name}/${one}`)?.paused),
    ...(moves.length > 0 && { moves }),
    receivers,
    ...policyOf(snapshotsOf(definition)),
  };
}

/** Throws ClusterError 'unavailable'. */
export async function readReceiverNames({ store }: GatherDeps): Promise<ReceiverNames> {
  const [webhooks, pings] = await Promise.all([listReceivers(store), listPings(store)]);
  return { webhooks: [...webhooks.keys()], pings: pings.map(({ name }) => name) };
}
