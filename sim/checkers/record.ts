/** Checks that ended records are consistent and that each node finally runs the release that they name. */

import { keys } from '../../src/base/store-keys.ts';
import type { NodeTask, UpdateRecord } from '../../src/cluster/update/record.ts';
import { inFlightPhases } from '../../src/rollout/record.ts';
import { damaged } from '../world/release-trees.ts';
import type { Checker, Host, World } from '../world/types.ts';
import { recordOf } from './parse.ts';

/** The leader may miss a node that became healthy this close to the update's end: the time of two health checks. */
const unseenMs = 2_000;

export function checkRecord(world: World): Checker {
  const ended: { record: UpdateRecord; atMs: number }[] = [];
  /** An ended record has no open work, and its outcome matches its tasks. */
  const consistent = (record: UpdateRecord): void => {
    const words = `${record.id} ended as ${record.outcome}`;
    const { tasks } = record;
    // An internal error leaves in-flight nodes to their guards.
    const ours = record.outcome === 'failed' && world.ownFault !== '';
    const open = tasks.find((task) => inFlightPhases.includes(task.phase));
    if (open !== undefined && !ours) world.violate('record', `${words} with ${open.nodeId} ${open.phase}`);
    if (record.reservation !== null) world.violate('record', `${words} and holds ${record.reservation}`);
    const left = tasks.filter((task) => task.phase !== 'committed' && task.phase !== 'skipped');
    // The update's options may allow some workers to fail.
    const good = left.length <= (record.options.maxFailedWorkers ?? 0) && left.every(({ role }) => role === 'worker');
    if (record.outcome === 'committed' && !good) world.violate('record', `${words} and not every node is committed`);
    if (record.outcome !== 'committed' && record.outcome !== 'reverted' && record.failure === null) {
      world.violate('record', `${words} without a reason`);
    }
    // An internal error that was not injected is a bug.
    if (record.failure?.kind === 'internal' && !ours) world.violate('record', `${words}: ${record.failure.seen}`);
    for (const host of world.hosts) nodeAgrees(record, host, words);
  };
  const nodeAgrees = (record: UpdateRecord, host: Host, words: string): void => {
    const task = record.tasks.findLast((one) => one.nodeId === host.id);
    const dist = host.disk.root.entries.get('dist');
    if (task === undefined || dist?.kind !== 'link') return;
    const there = dist.target === `releases/${task.to}`;
    const trial = host.disk.find('/trial.json') !== null;
    const { probationRollback } = host;
    // The reconcilers handle a probation rollback that the leader did not see, or that happened during a revert.
    const wellMs = host.daemon?.healthySinceMs ?? world.sched.now();
    const unseen = world.sched.now() - wellMs < unseenMs;
    const fell = probationRollback !== null && probationRollback.release === task.to && (unseen || record.revertBegun);
    if (task.phase === 'committed' && !there && !fell)
      world.violate('record', `${words}: ${host.id} is committed and elsewhere`);
    if (task.phase === 'committed' && trial) world.violate('record', `${words}: ${host.id} is committed and on trial`);
    // If the disk refuses the switch, the guard runs the rollback target and switches at a later start.
    const runsOther = host.daemon !== null && host.daemon.release !== task.to;
    const cannotSwitch = runsOther && (host.switchRefused || host.disk.readOnly || host.disk.full);
    if (task.phase === 'rolled-back' && there && !cannotSwitch) {
      world.violate('record', `${words}: ${host.id} is recorded as rolled back but is not`);
    }
  };
  /** A commit whose record could not be written any more. */
  const wentOn = (record: UpdateRecord, task: NodeTask): boolean =>
    world.lostUpdates.some((one) => one.record === record) &&
    inFlightPhases.includes(task.phase) &&
    world.host(task.nodeId).daemon?.release === task.to;
  return {
    storePut(key, value) {
      if (!key.startsWith(keys.updates)) return;
      const record = recordOf(world, value);
      ended.push({ record, atMs: world.sched.now() });
      consistent(record);
      world.stats.outcomes[record.outcome ?? '?'] = (world.stats.outcomes[record.outcome ?? '?'] ?? 0) + 1;
      world.trace.line(`record ${record.id}: ${record.outcome} (${record.state})`);
    },
    atEnd() {
      /** Returns the release that each node should run, according to all records. */
      const expectedReleases = new Map<string, string>();
      // An unreadable record never ended; it counts as it was when an operator removed it.
      const all = [...ended, ...world.lostUpdates].sort((one, two) => one.atMs - two.atMs);
      for (const { record } of all) {
        for (const task of record.tasks) {
          const done = task.phase === 'committed' || task.phase === 'skipped';
          if (done || wentOn(record, task)) expectedReleases.set(task.nodeId, task.to);
        }
      }
      for (const host of world.hosts) {
        const runs = host.daemon?.release ?? '';
        const wanted = expectedReleases.get(host.id) ?? host.furnished.at(-1) ?? '';
        // The substitute for a damaged release stays if the leader does not update stragglers.
        if (runs !== wanted && runs !== host.fellTo) {
          world.violate('record', `${host.id} runs ${runs.slice(0, 6)}, the records say ${wanted.slice(0, 6)}`);
        }
        const wrong = damaged(host, runs);
        if (wrong !== null) world.violate('P7', `${host.id} runs ${runs.slice(0, 6)}, which is damaged: ${wrong}`);
      }
    },
  };
}
