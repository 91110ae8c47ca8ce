/** `dev up`: creates a local cluster if necessary, starts it, and waits until every node is healthy. */
import { existsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { orElse, quietly } from '../../base/files.ts';
import { shellWord } from '../../base/shell.ts';
import { type Context, withSession } from '../../client/context.ts';
import { formatDuration } from '../../client/duration.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { findPrograms } from '../../daemon/etcd/find.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { saveCompileCache } from '../../release/compile-cache.ts';
import { runSelfTest } from '../../release/self-test.ts';
import { releasePath } from '../../release/store.ts';
import { assignPort, nodeClaims } from '../../supervisor/services/ports.ts';
import { importHere } from '../compose/transfer.ts';
import {
  type CreateDeps,
  completeCertificates,
  createDevCluster,
  issueCertificates,
  readDevCluster,
  renewReservations,
} from './create.ts';
import { claimDirectory, refuseForeignDirectory } from './directory.ts';
import { type DevCluster, devPaths } from './layout.ts';
import { copyLogs, logTails } from './logs.ts';
import { isSupervised, type Supervised, startSupervisor, stopNodes } from './processes.ts';

export interface UpRequest extends HealthyWait {
  /** Default: as in the existing cluster, or 3 voters and 0 workers. */
  voters?: number | undefined;
  workers?: number | undefined;
  heartbeatMs?: number | undefined;
  certificateLifeMs?: number | undefined;
  /** The `etcd` section of the voters. Applies only to a new cluster. */
  etcd?: object | undefined;
  /** Directory of the nodes' initial build. */
  release?: string | undefined;
}

/**
 * Creates the cluster if necessary, starts it, and returns when every node is healthy. On failure it stops the nodes
 * that it started, prints the last log lines, and removes what it created, except for a copy of the logs.
 */
export async function devUp(ctx: Context, request: UpRequest): Promise<DevCluster> {
  refuseForeignDirectory(request.dir);
  const known = readDevCluster(request.dir);
  if (known) checkSame(known, request);
  // Check first: without these programs every node would fail a minute later, with a less helpful error.
  await findPrograms([{ name: 'etcd' }, { name: 'rsync' }], { path: ctx.env.PATH, cwd: ctx.cwd });
  if (known) {
    const unused = [request.release && '--release', request.etcd && '--etcd'].filter(Boolean);
    if (unused.length > 0) {
      await ctx.stderr.write(`the cluster in ${request.dir} already exists: ignoring ${unused.join(' and ')}\n`);
    }
    await completeCertificates(known, request.dir);
    await renewReservations(known, request.dir, ctx.clock);
    return start(ctx, known, request, () => request.dir);
  }
  const undo = claimDirectory(request.dir);
  try {
    const cluster = await createFromRelease(ctx, request);
    return await start(ctx, cluster, request, () => copyLogs(cluster.nodes, tmpdir()));
  } catch (thrown) {
    await undo();
    throw thrown;
  }
}

/** @param keepLogs returns a directory in which the logs outlast a failure */
async function start(
  ctx: Context,
  cluster: DevCluster,
  request: UpRequest,
  keepLogs: () => string,
): Promise<DevCluster> {
  const running = await Promise.all(cluster.nodes.map(isSupervised));
  const env = withoutConfigVariable(ctx.env);
  const execPath = ctx.program[0] ?? process.execPath;
  const ours = cluster.nodes.filter((_, index) => !running[index]);
  // A daemon reads these ports at its start. Without them it still runs.
  for (const { base } of ours)
    for (const name of Object.values(nodeClaims)) quietly(() => assignPort(base, name, ctx.clock));
  const started = ours.map((node) => startSupervisor(node, execPath, env));
  try {
    await untilHealthy(ctx, cluster, started, request);
    return cluster;
  } catch (thrown) {
    const error = asClusterError(thrown);
    const logs = logTails(cluster.nodes, 15);
    // Stop only the nodes that this call started.
    await stopNodes(ours, ctx.clock);
    if (request.signal.aborted) throw error;
    await ctx.stderr.write(`${logs}\n`);
    const kept = orElse(() => `the full logs are in ${shellWord(keepLogs())}/*/log`, '');
    const next = [error.detail.next, kept].filter(Boolean).join('; ');
    throw new ClusterError(error.code, error.message, { ...error.detail, next }, thrown);
  }
}

/** How long `dev up` waits for a compile cache, in ms. */
const compileMs = 10_000;

/** All nodes get the cache of one self-test. If that fails, the start of the nodes shows what is wrong. */
function importWithCompileCache(signal: AbortSignal): CreateDeps['importRelease'] {
  let compiling: Promise<Buffer | null> | undefined;
  return async (base, from) => {
    const { buildHash } = (await importHere(base, from)).version;
    compiling ??= runSelfTest(releasePath(base, buildHash), compileMs, signal).catch(() => null);
    const cache = await compiling;
    if (cache !== null) saveCompileCache(base, buildHash, cache);
  };
}

async function createFromRelease(ctx: Context, request: UpRequest): Promise<DevCluster> {
  const release = await releaseToStartWith(ctx, request.release);
  const making = createDevCluster(
    {
      clock: ctx.clock,
      execPath: ctx.program[0] ?? process.execPath,
      importRelease: importWithCompileCache(request.signal),
      issueCertificates,
    },
    {
      dir: request.dir,
      voters: request.voters ?? 3,
      workers: request.workers ?? 0,
      heartbeatMs: request.heartbeatMs ?? 5000,
      ...(request.certificateLifeMs === undefined ? {} : { certificateLifeMs: request.certificateLifeMs }),
      ...(request.etcd === undefined ? {} : { etcd: request.etcd }),
      release: release.dir,
      version: release.version,
    },
  );
  return making.finally(release.done);
}

/** Defaults to the build of this command. When running from source, the default is ./dist. */
async function releaseToStartWith(ctx: Context, given: string | undefined): ReturnType<Context['inspectRelease']> {
  const own = dirname(ctx.bundle);
  if (given === undefined && existsSync(join(own, 'version.json'))) return ctx.inspectRelease(own);
  const dir = resolve(ctx.cwd, given ?? 'dist');
  if (existsSync(dir)) return ctx.inspectRelease(dir);
  throw new ClusterError('usage', 'no build found to start the nodes with', {
    seen: `${dir} does not exist`,
    wanted: '--release DIR with index.js, guard.js and version.json',
    next: 'npm run build',
  });
}

function checkSame(known: DevCluster, request: UpRequest): void {
  const count = (role: string): number => known.nodes.filter((node) => node.role === role).length;
  const different = [
    ['--nodes', request.voters, count('voter')],
    ['--workers', request.workers, count('worker')],
    ['--heartbeat', request.heartbeatMs, known.heartbeatMs],
  ].find(([, wanted, made]) => wanted !== undefined && wanted !== made);
  if (!different) return;
  const [flag, wanted, made] = different;
  throw new ClusterError('usage', `the cluster in ${request.dir} was created with a different ${flag}`, {
    seen: `created with ${made}${flag === '--heartbeat' ? ' ms' : ''}`,
    wanted: `${wanted}`,
    next: `omit ${flag} to start the existing cluster, or remove it first: claudecluster dev down --purge --dir ${shellWord(request.dir)}`,
  });
}

/** The new nodes must not inherit this process's CLAUDECLUSTER_CONFIG. */
function withoutConfigVariable(env: Context['env']): Context['env'] {
  const { CLAUDECLUSTER_CONFIG: _, ...rest } = env;
  return rest;
}

const pollMs = 200;

export interface HealthyWait {
  dir: string;
  healthyWithinMs: number;
  /** Cancels the wait. */
  signal: AbortSignal;
}

/**
 * Waits until every node is healthy. Throws ClusterError 'unavailable' on timeout, or if a supervisor in `started`
 * exits.
 */
export async function untilHealthy(
  ctx: Context,
  cluster: DevCluster,
  started: Supervised[],
  request: HealthyWait,
): Promise<void> {
  const until = ctx.clock.nowMs() + request.healthyWithinMs;
  let seen = 'no node is responding yet';
  return withSession(ctx, { config: devPaths(request.dir).config }, async (session) => {
    for (;;) {
      if (request.signal.aborted)
        throw new ClusterError('unavailable', 'interrupted before every node was healthy', { seen });
      const ended = started.find((each) => each.ended !== null);
      if (ended) {
        throw new ClusterError('unavailable', `the supervisor of ${ended.nodeId} exited`, {
          nodeId: ended.nodeId,
          seen: ended.ended ?? '',
          wanted: 'a running supervisor',
          next: 'see its log above',
        });
      }
      const status = await session.control.status().catch((thrown: unknown) => asClusterError(thrown));
      seen = status instanceof ClusterError ? status.message : describeNotReady(cluster, status);
      if (seen === '') return;
      if (ctx.clock.nowMs() >= until) {
        throw new ClusterError(
          'unavailable',
          `not every node was healthy within ${formatDuration(request.healthyWithinMs)}`,
          {
            seen,
            wanted: `${cluster.nodes.length} healthy nodes and a leader`,
            next: 'see the last log lines above; the nodes that this command started have been stopped',
          },
        );
      }
      await ctx.clock.sleep(pollMs, request.signal);
    }
  });
}

/** Describes why the cluster is not ready yet. Returns '' if it is ready. */
export function describeNotReady(cluster: DevCluster, status: ClusterStatus): string {
  if (status.cluster.leader === null) return 'no leader yet';
  if (status.cluster.healthyVoters < status.cluster.voters) return `${status.cluster.healthyVoters} healthy voters`;
  const waiting = cluster.nodes.flatMap(({ nodeId }) => {
    const node = status.nodes.find((each) => each.nodeId === nodeId);
    if (!node) return [`${nodeId} is not registered yet`];
    if (node.healthy && node.status === 'active') return [];
    return [`${nodeId} is ${node.status}${node.reasons.length > 0 ? `: ${node.reasons.join(', ')}` : ''}`];
  });
  return waiting.join('; ');
}
