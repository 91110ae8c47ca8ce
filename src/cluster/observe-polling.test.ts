import { expect, it } from 'vitest';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import type { RaftPeer } from '../ports/raft.ts';
import { delayNothing, nodesToPoll } from './observe.ts';
import type { UpdateRecord } from './update/record.ts';

const begun = aRecord();
const to = begun.target.buildHash;
const release = { buildHash: to, version: '', gitCommit: '' };
type Known = Parameters<typeof nodesToPoll>[1][number];
const worker = (nodeId: string, part: Partial<Known> = {}): Known => ({
  nodeId,
  role: 'worker',
  status: 'active',
  release,
  trial: null,
  healthy: true,
  ...part,
});

it('the leader polls voters, nodes in flight, and a few nodes whose state contradicts the record (P12)', () => {
  const many = Array.from({ length: 1_000 }, (_, at) => worker(`w${at}`));
  const phases: Record<string, string> = { w0: 'trial', w1: 'draining', w2: 'staged' };
  const [task] = begun.tasks;
  const tasks = many.map(({ nodeId }) => ({ ...task, nodeId, role: 'worker', phase: phases[nodeId] ?? 'committed' }));
  const record = { ...begun, tasks } as UpdateRecord;
  const voters = ['n1', 'n2', 'n3'].map((nodeId) => worker(nodeId, { role: 'voter' }));
  const ask = (nodes: Known[], busy: string[] = []) => [...nodesToPoll(record, nodes, new Set(busy))];
  expect(ask([...voters, ...many])).toEqual(['n1', 'n2', 'n3', 'w0', 'w1']);
  expect(ask([...voters, ...many], ['w0'])).toEqual(['n1', 'n2', 'n3', 'w1']);
  const odd = [
    worker('w3', { status: 'offline' }),
    worker('w4', { healthy: false }),
    worker('w5', { release: { ...release, buildHash: 'other' } }),
  ];
  expect(ask(odd)).toEqual(['w3', 'w4', 'w5']);
  expect(ask(many.map((one) => ({ ...one, status: 'offline' as const })))).toHaveLength(2 + 8);
});

it('the leader polls only the voter on trial, unless it still needs sources for staging', () => {
  const voters = ['n1', 'n2', 'n3'].map((nodeId) => worker(nodeId, { role: 'voter' }));
  const ask = (...phases: string[]) => {
    const tasks = voters.map(({ nodeId }, at) => ({ ...begun.tasks[0], nodeId, role: 'voter', phase: phases[at] }));
    return [...nodesToPoll({ ...begun, tasks } as UpdateRecord, voters, new Set())];
  };
  expect(ask('committed', 'activating', 'staged')).toEqual(['n2']);
  expect(ask('committed', 'trial', 'staged')).toEqual(['n2']);
  for (const phase of ['staged', 'draining', 'rolling-back', 'committed'])
    expect(ask('committed', phase, 'staged')).toEqual(['n1', 'n2', 'n3']);
  expect(ask('trial', 'staged', 'pending')).toEqual(['n1', 'n2', 'n3']);
});

it('the leader keeps asking the Raft group while a member is unhealthy or behind, unless its node restarts', () => {
  const mayReuse = (phase: string, n2: Partial<RaftPeer>) => {
    const record = { ...begun, tasks: [{ ...begun.tasks[0], nodeId: 'n2', phase }] } as UpdateRecord;
    const leader = { nodeId: 'n1', healthy: true, isRaftLeader: true, appliedIndex: 100_000 } as RaftPeer;
    return delayNothing(record, [leader, { ...leader, nodeId: 'n2', isRaftLeader: false, ...n2 }]);
  };
  expect(mayReuse('trial', {})).toBe(true);
  for (const trouble of [{ healthy: false }, { appliedIndex: 1 }, { appliedIndex: null }])
    expect([mayReuse('trial', trouble), mayReuse('activating', trouble)]).toEqual([false, true]);
  expect(delayNothing(begun, [])).toBe(false);
});
