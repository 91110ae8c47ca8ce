import { describe, expect, it } from 'vitest';
import { readClusterStatus, readNodeHealth, readUpdateEvent, readUpdateRecord } from './documents.ts';
import { documentFor } from './redact.ts';

const target = { buildHash: 'a'.repeat(64), version: '1.0.0', gitCommit: 'abc' };
const cluster = { leader: 'n1', epoch: 1, raftLeader: 'n1', voters: 3, quorum: 2 };
const sent = (document: object): string => documentFor({ role: 'viewer' }, document);

describe.each([
  ['with a code', { code: 'from-a-newer-build' }],
  ['without a code', {}],
])('a wait %s passes through gRPC unchanged', (_, code) => {
  const waiting = { nodeId: 'n2', what: 'n2 to be stable', seen: '', waitedMs: 1, atMostMs: 2, ...code };
  const update = {
    id: 'u1',
    state: 'running',
    target,
    startedBy: 'ann',
    tasks: [],
    outcome: null,
    lastEvent: 1,
    waiting,
  };

  it('in the record of an update', () => {
    expect(readUpdateRecord(sent(update), 'n1:1')).toEqual(update);
  });

  it('in the cluster status', () => {
    const status = { cluster, nodes: [], update };
    expect(readClusterStatus(sent(status), 'n1:1')).toEqual(status);
  });

  it("in the leader's health check", () => {
    const health = {
      nodeId: 'n1',
      incarnation: 'i',
      healthy: true,
      reasons: [],
      release: target,
      installed: target.buildHash,
      trial: null,
      lastRollback: null,
      staged: [],
      damage: [],
      epoch: 1,
      appliedIndex: 1,
      draining: false,
      runningTasks: 0,
      waitsFor: waiting,
    };
    expect(readNodeHealth(sent(health), 'n1:1')).toEqual(health);
  });

  it('in an event', () => {
    const event = { number: 1, updateId: 'u1', kind: 'waiting', nodeId: 'n2', text: '', waiting };
    expect(readUpdateEvent(sent(event), 'n1:1')).toEqual(event);
  });
});
