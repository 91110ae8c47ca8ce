import { expect, it } from 'vitest';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import { ClusterError } from '../errors.ts';
import type { AgentClient } from '../ports/agent.ts';
import { type ExecuteDeps, execute } from './execute.ts';

it('a refused rollback rehearsal is reported even while another node does not respond', async () => {
  const refusal = JSON.stringify({
    ok: false,
    error: { code: 'verify-failed', message: 'its known-good release rots' },
  });
  const executeTask = (address: string): AgentClient['executeTask'] => {
    if (address === 'silent') return () => Promise.reject(new ClusterError('unavailable', 'no answer'));
    return async () => ({ exitCode: 4, signal: null, timedOut: false, stdout: `${refusal}\n`, stderr: '' });
  };
  const clientPool = { getConnection: (address: string) => ({ executeTask: executeTask(address) }) };
  const nodes = [
    { nodeId: 'n2', address: 'silent' },
    { nodeId: 'n3', address: 'rots' },
  ];
  const deps = { clientPool, clock: jumpingClock() } as unknown as ExecuteDeps;
  const outcome = await execute({ kind: 'rehearse', nodes, release: 'b'.repeat(64) }, aRecord(), deps);
  expect(outcome).toMatchObject({ kind: 'refused', failure: { nodeId: 'n3', kind: 'rehearsal' } });
});

it('a hand-over also moves the Raft leader, unless etcd is external', async () => {
  const handOver = async (members: string[]): Promise<string[]> => {
    const done: string[] = [];
    const raft = {
      getPeers: async () => members.map((nodeId) => ({ nodeId })),
      moveRaftLeader: async (to: string) => {
        if (!members.includes(to)) throw new ClusterError('not-found', `${to} has no voter in the Raft group`);
        done.push(`Raft leader to ${to}`);
      },
      handOver: async (to: string) => done.push(`leadership to ${to}`) > 0,
    };
    const deps = { raft, clock: jumpingClock() } as unknown as ExecuteDeps;
    expect(await execute({ kind: 'handOver', to: 'n2' }, aRecord(), deps)).toMatchObject({ kind: 'ok' });
    return done;
  };
  expect(await handOver(['n1', 'n2', 'n3'])).toEqual(['Raft leader to n2', 'leadership to n2']);
  expect(await handOver(['one@etcd', 'two@etcd'])).toEqual(['leadership to n2']);
});
