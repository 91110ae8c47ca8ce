/** Begins a snapshot or a test on one host and records its result, for a schedule, a user or a migration. */
import { asClusterError, ClusterError, isTransient } from '../../errors.ts';
import type { ServiceSettings, SnapshotOrder, SnapshotReason, TaskStatus } from '../../ports/snapshots.ts';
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
import { pruningScope } from './restore/state.ts';
import { throwFirst, whyUnsupported } from './rules.ts';
import { changeRecord, recordFor, rememberSave, withResult } from './stored.ts';
import { orderFor, startTask } from './tasks.ts';

/** The tasks that may wait on one host. */
const maxRunning = 8;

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
  { id, purpose, final }: { id: string; purpose: SnapshotReason | 'test'; final?: { release: string } },
  nowMs = Date.parse(deps.clock.wallIso()),
): Promise<void> {
  const settings = snapshotsOf(definition);
  const { nodeId } = host.node;
  await changeRecord(deps, host, (stored) => {
    const record = recordFor(settings, stored, nowMs);
    const { running } = record;
    if (running.some((one) => one.id === id)) return record;
    if (running.length >= maxRunning)
      throw new ClusterError('refused', `${maxRunning} snapshots or tests wait on ${nodeId}`, {
        next: 'try again when they have ended',
      });
    return { ...record, running: [...running, { id, does: purpose === 'test' ? 'test' : 'save', startedMs: nowMs }] };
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
  reason: SnapshotReason | 'test',
): Promise<SnapshotOrder> {
  const order = await orderFor(deps, host, snapshotsOf(definition).keys);
  if (reason === 'test') return { ...order, does: 'test' };
  // Pruning locks the repository and takes long, so nobody waits for it. A pipeline must not cause it either.
  const prune = reason === 'schedule' ? pruningScope(definition) : 'none';
  const { platform = { arch: '' } } = host.node;
  return { ...order, does: 'save', reason, prune, platform, settings: await readSettings(deps, definition) };
}

async function readSettings(deps: GatherDeps, definition: Definition): Promise<ServiceSettings> {
  const { name, hosts, domains = [], floor } = definition;
  const { at, keep } = snapshotsOf(definition);
  const moves = pastMovesOf(definition);
  const [blocked, schedules, certificates] = await Promise.all([
    deps.journalOf(name).quarantined(),
    deps.schedules(),
    Promise.all(domains.map((domain) => readCertificate(deps.store, name, domain))),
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
    at,
    keep,
  };
}
