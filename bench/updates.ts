/** Runs updates with an expected outcome, and derives their timings from events and node traces. */
import type { UpdateEvent, UpdateRecord } from '../src/cluster/update/record.ts';
import type { Build } from '../test/support/builds.ts';
import { cliOk } from '../test/support/cli.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { type NodeTrace, switchToHealthyMs } from './trace.ts';

/** The heartbeats that a node must send before its commit (UpdateOptions.heartbeats). */
const heartbeats = 3;

/** Updates the cluster to the build, and returns the record. Throws unless it was committed on every node. */
export async function mustUpdate(
  cluster: DevCluster,
  build: Build,
  signal: AbortSignal,
  flags: string[] = [],
): Promise<UpdateRecord> {
  const { code, stdout, stderr } = await update(cluster, build, signal, flags);
  if (code !== 0) throw new Error(`the update ended with exit code ${code}\n${stdout}${stderr}\n${cluster.logs(15)}`);
  return cluster.record();
}

/** Updates to a build that must fail: throws unless the cluster rolled back (exit code 4). */
export async function mustFail(cluster: DevCluster, build: Build, signal: AbortSignal): Promise<UpdateRecord> {
  const { code, stdout, stderr } = await update(cluster, build, signal);
  if (code !== 4) throw new Error(`expected exit code 4, got ${code}\n${stdout}${stderr}\n${cluster.logs(15)}`);
  return cluster.record();
}

function update(
  cluster: DevCluster,
  build: Build,
  signal: AbortSignal,
  flags: string[] = [],
): ReturnType<DevCluster['cli']> {
  return cluster.cli(['update', build.dir, '--yes', '--json', ...flags], { signal, timeoutMs: 600_000 });
}

/** Returns each node's minimum update time: its restart plus its heartbeats. Throws if a trace lacks the restart. */
export function floorsMs(traces: NodeTrace[], build: Build, heartbeatMs: number): number[] {
  return traces.map((trace) => {
    const restartMs = switchToHealthyMs(trace, build.version.buildHash);
    if (restartMs === undefined) throw new Error('the restart of a node was not seen');
    return restartMs + heartbeats * heartbeatMs;
  });
}

/** How long an ended update spent staging, and how long it took without that, ms. */
export async function timesOf(
  cluster: DevCluster,
  record: UpdateRecord,
): Promise<{ stagingMs: number; walkMs: number }> {
  const steps = (await eventsOf(cluster, record.id)).filter(({ step }) => step !== undefined);
  const first = steps.findIndex(({ step }) => step?.kind === 'stage');
  const next = steps.slice(first).find(({ step }) => step?.kind !== 'stage');
  if (first < 0 || next === undefined) throw new Error('the events do not show when staging began and ended');
  const stagingMs = Date.parse(next.at) - Date.parse(steps[first]?.at ?? '');
  const tookMs = Date.parse(record.endedAt) - Date.parse(record.startedAt); // one machine, one clock
  return { stagingMs, walkMs: tookMs - stagingMs };
}

/** Returns the events of a finished update. */
export async function eventsOf(cluster: DevCluster, updateId: string): Promise<UpdateEvent[]> {
  const { json } = await cliOk(['updates', 'watch', updateId, '--json'], { config: cluster.config });
  return (json as { event?: UpdateEvent }[]).flatMap(({ event }) => event ?? []);
}
