/** A sample record of an update of three voters. */

import type { Observation } from '../../src/cluster/update/observation.ts';
import { defaultOptions } from '../../src/cluster/update/options.ts';
import { newRecord, preflight } from '../../src/cluster/update/preflight.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import type { TaskPhase } from '../../src/rollout/record.ts';
import { createNode, observe, versionOf, type World } from './world.ts';

/** Three voters on one release. */
export function observation(): Observation {
  const nodes = ['n1', 'n2', 'n3'].map((id) => createNode(id, 'voter', 'A'));
  const nothing = { foreignPeers: [], nowMs: 0, since: new Map<string, number>() };
  const world: World = { nodes, self: 'n1', epoch: 1, raftLeader: 'n1', heartbeatMs: 1_000, ...nothing };
  return observe(world);
}

/** The initial record of an update to another release, with the given overrides. */
export function record(
  phases: Partial<Record<string, TaskPhase>> = {},
  part: Partial<UpdateRecord> = {},
): UpdateRecord {
  const seen = observation();
  const release = { version: versionOf('B'), sizeBytes: 1 };
  const plan = preflight({
    observation: seen,
    options: defaultOptions,
    release,
    running: null,
    quarantine: null,
    leader: 'n1',
    planHash: null,
  });
  const beginning = {
    service: 's',
    startedAt: '2026-02-17T14:30:00.123Z',
    suffix: 'abc',
    by: 'ops',
    kind: 'update' as const,
    leader: 'n1',
    epoch: 1,
  };
  const made = newRecord(plan, defaultOptions, beginning);
  return { ...made, tasks: made.tasks.map((task) => ({ ...task, phase: phases[task.nodeId] ?? task.phase })), ...part };
}

/** A reboot of n2, with the protocol that every release writes into such a record. */
export function rebootRecord(): UpdateRecord {
  const update = record({ n2: 'staged' });
  const target = { ...update.target, protocol: { min: 6, max: 6 } };
  return { ...update, kind: 'reboot', epoch: 1, protocol: 6, target, reboot: { bootTimeoutMs: 1, accepted: [] } };
}
