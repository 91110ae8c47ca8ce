/**
 * Cleans up after an interrupted `init`. A marker file exists while `init` runs. If it was killed (SIGKILL, power
 * loss), the operator never saw its keys, so the next `init` or `join` removes what it created.
 */
import { existsSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { lockHolder, tryLock } from '../../base/lock.ts';
import { type Context, withSession } from '../../client/context.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import { daemonUnit, type HostPaths } from '../../systemd/host-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';

/** Allows time for the node's first start, because `init` may have been killed before it. */
const answerMs = 60_000;

const markerPath = ({ operatorConfig }: HostPaths): string => join(dirname(operatorConfig), 'founding');

/**
 * Returns a function that removes the marker. Throws ClusterError 'refused' while another `init` runs, and errno
 * errors.
 */
export function markInitRunning(paths: HostPaths): () => void {
  const lock = tryLock(markerPath(paths), 'init');
  if (lock.held) return () => void lock.release();
  throw initRunningError();
}

const initRunningError = (): ClusterError =>
  new ClusterError('refused', 'another `claudecluster init` is running on this host', {
    next: 'wait for it to finish',
  });

export interface InterruptedInitDeps {
  paths: HostPaths;
  systemctl: Systemctl;
  undoInit(paths: HostPaths, clock: Clock): Promise<void>;
}

/**
 * Undoes an interrupted `init`, unless other nodes have joined since: that cluster is in use. Throws ClusterError
 * 'refused' while `init` still runs, and 'operator-needed' if it is unknown whether other nodes have joined.
 */
export async function undoInterruptedInit(
  ctx: Context,
  { paths, systemctl, undoInit }: InterruptedInitDeps,
): Promise<void> {
  const mark = markerPath(paths);
  if (!existsSync(mark)) return;
  if (lockHolder(mark) !== null) throw initRunningError();
  const { UnitFileState: state } = await showUnit(systemctl, daemonUnit, ['UnitFileState']);
  // A unit that is not enabled has never run, so no node can have joined.
  if (state === 'enabled') {
    await systemctl(['start', '--no-block', daemonUnit]);
    if ((await countNodes(ctx, paths)) > 1) return rmSync(mark, { force: true });
  }
  await ctx.stderr.write('an earlier init was interrupted before it printed its keys; removing its files\n');
  await undoInit(paths, ctx.clock);
}

async function countNodes(ctx: Context, { operatorConfig }: HostPaths): Promise<number> {
  const until = ctx.clock.nowMs() + answerMs;
  for (;;) {
    try {
      return (await withSession(ctx, { config: operatorConfig }, ({ control }) => control.status())).nodes.length;
    } catch (thrown) {
      if (ctx.clock.nowMs() >= until) throw notRespondingError(thrown);
      await ctx.clock.sleep(500);
    }
  }
}

const notRespondingError = (thrown: unknown): ClusterError =>
  new ClusterError(
    'operator-needed',
    'an earlier init was interrupted, and its node is not responding: cannot check whether other nodes have joined',
    {
      seen: asClusterError(thrown).message,
      next: 'check journalctl -u claudecluster and try again; if no other node has joined, run apt purge claudecluster and reinstall',
    },
    thrown,
  );
