import { describe, expect, it } from 'vitest';
import { openScenario, runLine } from '../../../test/scenarios/runner.ts';
import { record as aRecord, observation } from '../../../test/scenarios/sample-record.ts';
import { observe } from '../../../test/scenarios/world.ts';
import type { TaskPhase } from '../../rollout/record.ts';
import { waitsAt } from '../../rollout/timers.ts';
import { recordOutcome } from './change.ts';
import type { Observation } from './observation.ts';
import { defaultOptions } from './options.ts';
import { plan } from './plan-update.ts';
import type { UpdateRecord, UpdateStep } from './record.ts';
import { noteUpdateStep } from './waits.ts';

type Stage = Extract<UpdateStep, { kind: 'stage' }>;

/** A leader that has the release, and the given number of workers. With a canary, all nodes are staged first. */
function cluster(workers: number): { seen: Observation; record: UpdateRecord } {
  const seen = observation();
  const begun = aRecord({}, { options: { ...defaultOptions, canary: true } });
  const { buildHash } = begun.target;
  const [leader] = seen.nodes;
  leader?.health?.staged.push(buildHash);
  const ids = Array.from({ length: workers }, (_, at) => `w${String(at).padStart(4, '0')}`);
  const nodes = ids.map((nodeId) => ({
    ...seen.nodes[1],
    nodeId,
    role: 'worker',
    health: null,
    asked: false,
    lag: null,
  }));
  const [task] = begun.tasks;
  const tasks = ids.map((nodeId) => ({ ...task, nodeId, role: 'worker' }));
  return {
    seen: { ...seen, nodes: [...seen.nodes, ...nodes] as Observation['nodes'] },
    record: { ...begun, tasks: [...begun.tasks, ...tasks] as UpdateRecord['tasks'] },
  };
}

function sideBySide(seen: Observation, record: UpdateRecord): Stage[] {
  const underWay: Stage[] = [];
  for (;;) {
    const step = plan({ ...seen, underWay }, record);
    if (step.kind !== 'stage') return underWay;
    underWay.push(step);
  }
}

it.each([7, 30, 120, 997])(
  '%i workers and two voters are staged in about log2(N) rounds, with at most two transfers per source',
  (workers) => {
    let { seen, record } = cluster(workers);
    let rounds = 0;
    for (; record.tasks.some(({ phase }) => phase === 'pending'); rounds += 1) {
      const steps = sideBySide(seen, record);
      const served = new Map<string, number>();
      for (const { from, nodes } of steps) if (nodes[0]?.nodeId !== from) served.set(from, (served.get(from) ?? 0) + 1);
      expect(Math.max(...served.values())).toBeLessThanOrEqual(2);
      for (const step of steps) {
        const [node] = step.nodes as [Stage['nodes'][number]];
        const results = [{ nodeId: node.nodeId, ms: 1, bytesTransferred: 1, failure: null }];
        record = recordOutcome(record, step, { kind: 'staged', ms: 1, results }).record;
        seen.nodes.find(({ nodeId }) => nodeId === node.nodeId)?.health?.staged.push(step.release);
      }
      seen = { ...seen };
    }
    // Each source serves two nodes at once, so the number of sources triples in each round.
    expect(rounds).toBeLessThanOrEqual(Math.ceil(Math.log2(workers + 3)));
  },
);

it('staging replaces a failed source after a short delay', () => {
  const { seen, record } = cluster(0);
  for (const node of seen.nodes.slice(0, 2)) node.health?.staged.push(record.target.buildHash);
  const since = new Map<string, number>();
  const at = (nowMs: number): Stage | undefined =>
    sideBySide({ ...seen, waits: waitsAt(since, nowMs) }, record).find((step) => step.nodes[0]?.nodeId === 'n3');
  const first = at(0) as Stage;
  expect(first).toMatchObject({ from: 'n1', attempt: 1 });
  noteUpdateStep(since, first, { kind: 'retry', ms: 1, seen: 'it broke off' }, 10);
  expect(at(100)).toBeUndefined();
  expect(at(1_500)).toMatchObject({ from: 'n2', attempt: 2 });
});

it('a node with a damaged copy fetches the release again and is not used as a source', () => {
  const { seen, record } = cluster(0);
  const { buildHash } = record.target;
  const damage = [{ release: buildHash, why: 'it rotted', inUse: false }];
  for (const node of seen.nodes) node.health?.staged.push(buildHash);
  const from = () =>
    sideBySide(seen, record)
      .map(({ from, nodes }) => `${from}>${nodes[0]?.nodeId}`)
      .sort();
  expect(from()).toEqual(['n1>n1', 'n2>n2', 'n3>n3']);
  Object.assign(seen.nodes[1]?.health ?? {}, { damage });
  expect(from()).toEqual(['n1>n1', 'n1>n2', 'n3>n3']);
});

it('stageConcurrency limits the number of concurrent transfers', () => {
  const { seen, record } = cluster(20);
  const options = { ...record.options, stageConcurrency: 2 };
  expect(sideBySide(seen, { ...record, options })).toHaveLength(2);
});

describe('staging workers during the first trial', () => {
  /** Runs scenario commands in an update of three voters and two workers. n1 is the leader. */
  function after(options: string, ...commands: string[]): { seen: Observation; record: UpdateRecord } {
    const scenario = openScenario();
    runLine(scenario, 'cluster voters=n1,n2,n3 workers=w1,w2');
    for (const line of [`update to=B ${options}`, ...commands]) runLine(scenario, line);
    return { seen: observe(scenario.world), record: scenario.record as UpdateRecord };
  }
  const onTrial = ['advance until=n2:trial', 'step'];
  const nodes = [{ nodeId: 'w1', address: 'w1' }];
  const transfer: Stage = { kind: 'stage', nodes, release: 'B', from: 'n3', attempt: 1, patient: true };
  const planDuringTransfer = ({ seen, record }: ReturnType<typeof after>): UpdateStep =>
    plan({ ...seen, underWay: [transfer] }, record);

  it.each<[string, TaskPhase]>([
    ['heartbeats=3', 'pending'],
    ['rehearse=yes', 'staged'],
    ['canary=yes', 'staged'],
  ])('with %s, workers are %s when the first voter drains', (options, worker) => {
    const { record } = after(options, 'advance until=n2:draining');
    expect(record.tasks.map(({ phase }) => phase)).toEqual(['draining', 'staged', worker, worker, 'staged']);
  });

  it.each(['request pause', 'request abort', 'request revert', 'node n2 has raft=down'])(
    'begins no transfer after "%s"',
    (command) => {
      const { seen, record } = after('', ...onTrial, command);
      expect(sideBySide(seen, record)).toEqual([]);
    },
  );

  it('does not apply while a worker is offline', () => {
    const { seen, record } = after('', 'step');
    Object.assign(seen.nodes.at(-1) ?? {}, { asked: false, status: 'offline' });
    expect(plan(seen, record).kind).toBe('stage');
  });

  it('does not delay the commit', () => {
    expect(planDuringTransfer(after('', ...onTrial, 'wait 3s')).kind).toBe('commit');
  });

  it('drains no voter during a transfer', () => {
    for (const commands of [['advance until=n1:staged'], [...onTrial, 'wait 3s', 'step']]) {
      expect(planDuringTransfer(after('stage-concurrency=1', ...commands))).toMatchObject({ key: 'staging' });
    }
  });

  it('begins no wave before the rehearsal while a staging step is still returning', () => {
    const staged = after('only=w1,w2 workers-at-once=2 rehearse=yes', 'step');
    expect(planDuringTransfer(staged)).toMatchObject({ key: 'answer' });
  });

  it('does not delay a revert, which ignores a late result', () => {
    const reverting = after('stage-concurrency=1', ...onTrial, 'wait 3s', 'step', 'request revert', 'step');
    expect(planDuringTransfer(reverting)).toMatchObject({ kind: 'stage', release: 'A' });
    const results = [{ nodeId: 'w1', ms: 1, bytesTransferred: 1, failure: null }];
    const { record } = reverting;
    expect(recordOutcome(record, transfer, { kind: 'staged', ms: 1, results }).record).toEqual(record);
  });
});
