/**
 * The leader's side of snapshots (design/snapshots.md). This file serves the requests of api.ts, except those of restore/.
 * - take.ts begins a snapshot or a test, with keys.ts and tasks.ts, and records it in stored.ts
 * - schedule.ts does that for the scheduler, at the times of due.ts
 * - rounds/ gives each host the plan of its rounds, and describes what the hosts report about them
 * - plan-migration.ts and migration.ts do it as a step of a deployment, with removal.ts and first-attempt.ts
 * - plan-local-copies.ts and local-copies.ts put a local copy of the databases in its place while snapshots are off
 * - pruning.ts keeps a setup from deleting snapshots unannounced
 * - views.ts describes the results, and expected-coverage.ts the next snapshot
 */

import { isDeepStrictEqual } from 'node:util';
import pMap from 'p-map';
import { keys } from '../../base/store-keys.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { defaultRoundSettings } from '../../ports/rounds.ts';
import { defaultRetention, type SnapshotInfo, type TaskStatus } from '../../ports/snapshots.ts';
import { bestEffort } from '../../rollout/attempt.ts';
import { cronProblem } from '../../services/cron.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { amendDefinition } from '../5-record/amend-definition.ts';
import { ownEpoch } from '../builds/builds.ts';
import { concurrency, isOnline, readMembers } from '../hosts.ts';
import { type Definition, readDefinition, unlessRemoved } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import { nextDueMs } from '../schedules/plan-schedule.ts';
import { ownersOf } from '../secrets/pins.ts';
import type { RepositoryAccess, SnapshotCalls, SnapshotRequest, SnapshotSettings, SnapshotsView } from './api.ts';
import { expectedCoverage } from './expected-coverage.ts';
import type { TaskHost } from './keys.ts';
import { infosOf, newestFirst, readLocalCopies } from './local-copies.ts';
import { expiringOf, knownSettings, longerOf, type Policy, policyBefore, policyOf } from './pruning.ts';
import { recordNewSave } from './restore/other-clusters.ts';
import { restorableSaves } from './restore/saves.ts';
import { awaitedStart, pruningScope, refuseDuringRestore } from './restore/state.ts';
import { nextSerial } from './rounds/plan.ts';
import { snapshotHostsOf, throwFirst, whyUnsupported } from './rules.ts';
import type { TaskKind } from './stored.ts';
import { beginTask, recordStatus, snapshotsOf } from './take.ts';
import { gatheredSnapshotsMax, listOnHost, orderFor, pollTask, readClusterId, runTask } from './tasks.ts';
import { viewSnapshots } from './views.ts';

type Action = 'setup' | 'off' | 'list' | 'save' | 'test' | 'task';
type Result<One extends Action> = Promise<SnapshotCalls[One]['result']>;
type Existing = (name: string) => Promise<Definition>;

/** A client waits for these tasks in one call. */
const awaited = { timeoutMs: 180_000 };

/**
 * @param existing throws ClusterError 'not-found'
 * @param wake makes the leader's loop apply new settings
 */
export function createSnapshotCalls(
  deps: GatherDeps,
  existing: Existing,
  wake: () => void,
): { [One in Action]: (request: SnapshotRequest<One>) => Result<One> } {
  const epoch = (): Promise<number> => ownEpoch(deps);
  const begin = async (request: SnapshotRequest<TaskKind>) =>
    beginOnHosts(deps, await epoch(), await existing(request.service), request);
  return {
    setup: async (request) => setUp(deps, await epoch(), existing, request).finally(wake),
    async off({ service }) {
      const before = snapshotsOf(await existing(service));
      const members = await readMembers(deps);
      await amendDefinition(deps, service, await epoch(), ({ snapshots = before, ...definition }) => {
        throwFirst(refuseDuringRestore(definition));
        const snapshotsOff = { repository: snapshots.repository, ...policyOf(snapshots) };
        return {
          definition: { ...definition, snapshotsOff, roundsSerial: nextSerial(definition, members) },
          ops: [{ removeAll: keys.snapshotsOf(service) }],
        };
      });
      wake();
      return { repository: before.repository };
    },
    async list(request) {
      if (request.access !== undefined) return { snapshots: await listSnapshots(deps, await epoch(), request) };
      const definition = await existing(request.service);
      const snapshots = await listOwn(deps, await epoch(), definition, request.nodeId);
      await bestEffort(async () => recordNewSave(deps, definition, await epoch(), async () => snapshots));
      return { snapshots };
    },
    save: begin,
    test: begin,
    task: async (request) => readTask(deps, await epoch(), request),
  };
}

async function setUp(
  deps: GatherDeps,
  epoch: number,
  existing: Existing,
  request: SnapshotRequest<'setup'>,
): Result<'setup'> {
  const { service } = request;
  const [definition, members] = await Promise.all([existing(service), readMembers(deps)]);
  const access = request.access ?? snapshotsOf(definition);
  const settingsFor = (now: Definition, saved?: Policy): SnapshotSettings => {
    throwFirst([whyUnsupported(now), ...refuseDuringRestore(now)]);
    const { repository, keys } = request.access ?? snapshotsOf(now);
    const before = policyBefore(now, saved);
    const since = now.snapshots?.repository === repository ? now.snapshots.since : deps.clock.wallIso();
    const [at, keep] = [request.at ?? before.at, { ...before.keep, ...request.keep }];
    const wanted = cronProblem(at);
    if (wanted !== null) throw new ClusterError('usage', 'invalid time for snapshots', { seen: at, wanted });
    if (keep.daily + keep.weekly + keep.monthly === 0)
      throw new ClusterError('usage', 'this would keep no scheduled snapshot', {
        wanted: 'at least one daily, weekly or monthly snapshot',
      });
    const rounds = { ...defaultRoundSettings, ...before.rounds, ...request.rounds };
    return { repository, keys, at, keep, rounds, since };
  };
  settingsFor(definition);

  // A host that has joined since lacks its directory. But a bucket that has lost its repository must be noticed.
  const create = !request.dryRun && (request.access !== undefined || isDirectory(access));
  const open = async (node: NodeInfo): Promise<boolean> => {
    const host = { service, node, epoch };
    const task = { ...(await orderFor(deps, host, access.keys)), does: 'open', create } as const;
    return (await runTask(deps, host, deps.clock.randomId(8), task, awaited)).created;
  };
  // The hosts may share one mounted directory, which only the first one must create.
  const readers = await findReaders(deps, service, definition, members, access);
  const created = [
    ...(await pMap(readers.slice(0, 1), open)),
    ...(await pMap(readers.slice(1), open, { concurrency })),
  ];
  const reader = readers[created.indexOf(false)];
  const isKnown = knownSettings(definition)?.repository === access.repository;
  const saved =
    reader && !isKnown ? await readPolicy(deps, { service, node: reader, epoch }, access, request) : undefined;
  const settings = settingsFor(definition, saved);
  const { keep: before } = policyBefore(definition, saved);
  const isLower = !isDeepStrictEqual(longerOf(before, settings.keep), settings.keep);
  const listed = reader && isLower ? await listSnapshots(deps, epoch, { service, access }) : [];
  const own = await readClusterId(deps);
  const all = listed.filter(({ cluster }) => cluster === own || pruningScope(definition) !== 'own');
  const nextMs = nextDueMs(settings, Date.parse(deps.clock.wallIso()));
  const expiring = expiringOf(all, before, settings.keep, nextMs);
  const expected = readers[0] && (await expectedCoverage(deps, definition, readers[0]));
  if (!request.dryRun)
    await amendDefinition(deps, service, epoch, (now) => {
      const { snapshotsOff: _off, formerSnapshots: _former, ...rest } = now;
      return { definition: { ...rest, snapshots: settingsFor(now, saved), roundsSerial: nextSerial(now, members) } };
    });
  const shown = request.dryRun ? { ...definition, snapshots: settings } : await existing(service);
  const [view] = await viewSnapshots(deps, [shown], members);
  return {
    ...(view?.snapshots as SnapshotsView),
    created: created.includes(true),
    expiring,
    ...expected,
  };
}

/** Returns the settings in the repository's newest snapshot, if it has one. Throws ClusterError. */
async function readPolicy(
  deps: GatherDeps,
  host: TaskHost,
  access: RepositoryAccess,
  { keep = {} }: SnapshotRequest<'setup'>,
): Promise<Policy | undefined> {
  const order = await orderFor(deps, host, access.keys);
  const [newest] = (await runTask(deps, host, deps.clock.randomId(8), { ...order, does: 'list' }, awaited)).snapshots;
  if (newest === undefined) return undefined;
  try {
    const task = { ...order, does: 'describe', snapshot: newest.id } as const;
    return (await runTask(deps, host, deps.clock.randomId(8), task, awaited)).contents.settings;
  } catch (thrown) {
    if (Object.keys(defaultRetention).every((name) => name in keep)) return undefined;
    const { code, message: seen } = asClusterError(thrown);
    const next = 'try again, or pass --keep-daily, --keep-weekly, --keep-monthly and --keep-days';
    throw new ClusterError(code, 'cannot read the retention of the existing snapshots', { seen, next }, thrown);
  }
}

const isDirectory = ({ repository }: RepositoryAccess): boolean => repository.startsWith('/');

/** One online host can read a bucket, but each has its own directory. Without an instance, the keys' recipients do. */
async function findReaders(
  deps: GatherDeps,
  service: string,
  definition: Definition | null,
  members: NodeInfo[],
  access: RepositoryAccess,
): Promise<NodeInfo[]> {
  let nodes = definition === null ? [] : snapshotHostsOf(definition, members).filter(isOnline);
  if (nodes.length === 0) {
    const recipients = await ownersOf(deps.store, Object.keys(access.keys.keys));
    nodes = members.filter((node) => isOnline(node) && recipients.has(node.nodeId));
  }
  if (nodes.length > 0) return isDirectory(access) ? nodes : nodes.slice(0, 1);
  const next = 'start one of its hosts, or name its restore file';
  throw new ClusterError('refused', `no online host can open the repository of ${service}`, { next });
}

/** Returns the snapshots of all hosts, newest first. `nodeId` is the host that reads. Throws ClusterError. */
async function listSnapshots(
  deps: GatherDeps,
  epoch: number,
  {
    service,
    nodeId,
    access: given,
  }: { service: string; access?: RepositoryAccess | undefined; nodeId?: string | undefined },
): Promise<SnapshotInfo[]> {
  const [stored, members] = await Promise.all([readDefinition(deps.store, service), readMembers(deps)]);
  const definition = unlessRemoved(stored.definition);
  const access = given ?? snapshotsOf(definition ?? { name: service });
  const readers =
    nodeId === undefined
      ? await findReaders(deps, service, definition, members, access)
      : [named(members, nodeId, 'the cluster')];
  const list = async (node: NodeInfo): Promise<SnapshotInfo[]> => {
    const host = { service, node, epoch };
    return listOnHost(deps, host, await orderFor(deps, host, access.keys), awaited);
  };
  const byId = new Map((await onAny(readers, list)).flat().map((one) => [one.id, one]));
  return newestFirst([...byId.values()]).slice(0, gatheredSnapshotsMax);
}

/** Returns the snapshots of all hosts and the last restorable moment of each, newest first. Throws ClusterError. */
export async function listSaves(deps: GatherDeps, epoch: number, definition: Definition): Promise<SnapshotInfo[]> {
  const { name: service } = definition;
  const access = snapshotsOf(definition);
  const readers = await findReaders(deps, service, definition, await readMembers(deps), access);
  const list = async (node: NodeInfo): Promise<SnapshotInfo[]> => {
    const host = { service, node, epoch };
    const task = {
      ...(await orderFor(deps, host, access.keys)),
      does: 'list',
      moment: { when: { kind: 'latest' } },
    } as const;
    return restorableSaves(await runTask(deps, host, deps.clock.randomId(8), task, awaited));
  };
  return newestFirst((await onAny(readers, list)).flat());
}

/** The snapshots in the service's repository, and the local copies on its hosts. Throws ClusterError. */
async function listOwn(
  deps: GatherDeps,
  epoch: number,
  definition: Definition,
  nodeId?: string,
): Promise<SnapshotInfo[]> {
  const copies = infosOf(await readLocalCopies(deps, definition, nodeId));
  if (definition.snapshots === undefined && copies.length > 0) return copies;
  return newestFirst([...copies, ...(await listSnapshots(deps, epoch, { service: definition.name, nodeId }))]);
}

/** Returns the results of the hosts that succeed. Throws the first error if none does. */
async function onAny<T>(nodes: NodeInfo[], work: (node: NodeInfo) => Promise<T>): Promise<T[]> {
  const all = await pMap(nodes, (node) => work(node).catch((thrown) => asClusterError(thrown)), { concurrency });
  const results = all.filter((one) => !(one instanceof ClusterError)) as T[];
  if (results.length === 0) throw all[0];
  return results;
}

function named(nodes: NodeInfo[], nodeId: string, of: string): NodeInfo {
  const node = nodes.find((one) => one.nodeId === nodeId);
  if (node !== undefined) return node;
  throw new ClusterError('not-found', `${nodeId} is not a host of ${of}`, {
    wanted: nameSome(nodes.map((one) => one.nodeId)),
  });
}

/** A host that refuses has that as the result of its task. */
async function beginOnHosts(
  deps: GatherDeps,
  epoch: number,
  definition: Definition,
  { action, service, id, nodeId }: SnapshotRequest<TaskKind>,
): Result<TaskKind> {
  throwFirst([whyUnsupported(definition), ...refuseDuringRestore(definition)]);
  snapshotsOf(definition);
  const all = snapshotHostsOf(definition, await readMembers(deps));
  if (all.length === 0) {
    const next = awaitedStart(definition) ? `run \`claudecluster start ${service}\` first` : 'deploy it first';
    throw new ClusterError('refused', `no host has an instance of ${service}`, { next });
  }
  const nodes = nodeId === undefined ? all : [named(all, nodeId, service)];
  const purpose = action === 'test' ? 'test' : 'manual';
  await onAny(nodes, (node) => beginTask(deps, definition, { service, node, epoch }, { id, purpose }));
  return { tasks: nodes.map((node) => ({ id, nodeId: node.nodeId })) };
}

/** It records a result before it returns it, so that `services` agrees. */
async function readTask(
  deps: GatherDeps,
  epoch: number,
  { service, id, nodeId }: SnapshotRequest<'task'>,
): Result<'task'> {
  const [members, records] = await Promise.all([readMembers(deps), deps.snapshots()]);
  const record = records.get(`${service}/${nodeId}`);
  const failure = [record?.save.failure, record?.test.failure].find((one) => one?.id === id);
  if (failure !== undefined) return { state: 'failed', why: failure.why, next: failure.next };
  const host = { service, node: named(members, nodeId, 'the cluster'), epoch };
  if (!isOnline(host.node))
    return {
      state: 'unknown',
      why: `${nodeId} is offline`,
      next: '`claudecluster services` shows the result when it returns',
    };
  const status = await pollTask(deps, host, id);
  await recordStatus(deps, host, id, status);
  if (status.state === 'succeeded')
    await bestEffort(async () => {
      const { definition } = await readDefinition(deps.store, service);
      if (definition) await recordNewSave(deps, definition, epoch, () => listSaves(deps, epoch, definition));
    });
  return status as TaskStatus<TaskKind>;
}
