import { describe, expect, it } from 'vitest';
import type { NodeHealth, TaskResult } from '../../ports/agent.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { verifyRollbackTargets } from '../observe.ts';
import type { NodeObservation } from '../update/observation.ts';
import { createReleaseRepairer } from './damaged-releases.ts';

const release = 'a'.repeat(64);
const silent = { debug() {}, info() {}, warn() {}, error() {}, child: () => silent };

/** Fake nodes by name, with the health that each reports. Records the commands that they receive. */
function world(healths: Record<string, Partial<NodeHealth>>, fails: (argv: string[]) => boolean = () => false) {
  const asked: string[] = [];
  const clientPool = {
    closeConnection() {},
    getConnection: (address: string) => ({
      healthCheck: async () => ({ trial: null, staged: [release], damage: [], ...healths[address] }) as NodeHealth,
      drain: async () => ({ runningTasks: 0 }),
      executeTask: async ({ argv }: { argv: string[] }): Promise<TaskResult> => {
        asked.push(`${address}: ${argv.slice(2, -1).join(' ')}`);
        const failed = fails(argv);
        const error = { code: 'verify-failed', message: 'the copy there is damaged' };
        const stdout = JSON.stringify(failed ? { ok: false, error } : { ok: true });
        return { exitCode: failed ? 4 : 0, signal: null, timedOut: false, stdout, stderr: '' };
      },
    }),
  };
  const nodes = Object.keys(healths).map(
    (nodeId) =>
      ({ nodeId, address: nodeId, status: 'active', trial: null, release: { buildHash: release } }) as NodeInfo,
  );
  return { asked, clientPool, nodes };
}

const damage = [{ release, why: 'rot', inUse: true }];

describe('a node with a damaged release', () => {
  it('fetches it from a node with an intact copy, then verifies it', async () => {
    const { asked, clientPool, nodes } = world({ n1: { damage }, n2: { damage }, n3: {} });
    await createReleaseRepairer({ clientPool, logger: silent }).repair(nodes[0] as NodeInfo, nodes);
    expect(asked).toEqual([`n1: stage ${release} --from n3`, 'n1: verify']);
  });

  it('tries the next source if the first copy is damaged too', async () => {
    const { asked, clientPool, nodes } = world({ n1: { damage }, n2: {}, n3: {} }, (argv) => argv.includes('n2'));
    const repairer = createReleaseRepairer({ clientPool, logger: silent });
    await repairer.repair(nodes[0] as NodeInfo, nodes);
    await repairer.repair(nodes[0] as NodeInfo, nodes);
    expect(asked).toEqual([`n1: stage ${release} --from n2`, `n1: stage ${release} --from n3`, 'n1: verify']);
  });

  it('is not repaired while that release is on trial, so that the trial fails', async () => {
    const trial = { release } as NodeHealth['trial'];
    const { asked, clientPool, nodes } = world({ n1: { damage, trial }, n2: {} });
    await createReleaseRepairer({ clientPool, logger: silent }).repair(nodes[0] as NodeInfo, nodes);
    expect(asked).toEqual(['n1: verify']);
  });
});

describe('verification before an update', () => {
  const observed = (nodeId: string, health: Partial<NodeHealth>): NodeObservation =>
    ({ nodeId, address: nodeId, health: { trial: null, ...health } }) as NodeObservation;

  it('runs on nodes that have not verified in the last hour, except those that do not support it (P11)', async () => {
    const { asked, clientPool } = world({});
    const nodes = [
      observed('new', { lastLookMsAgo: null }),
      observed('stale', { lastLookMsAgo: 3_600_001 }),
      observed('fresh', { lastLookMsAgo: 3_599_999 }),
      { ...observed('silent', {}), health: null },
    ];
    expect(await verifyRollbackTargets(nodes, clientPool)).toEqual({ asked: 2, failed: {} });
    expect(asked).toEqual(['new: verify', 'stale: verify']);
  });

  it('counts as done if it finds damage, and as failed if the node is unreachable', async () => {
    const damagedOne = world({}, () => true);
    const nodes = [observed('n1', { lastLookMsAgo: null })];
    expect(await verifyRollbackTargets(nodes, damagedOne.clientPool)).toEqual({ asked: 1, failed: {} });
    const dead = {
      closeConnection() {},
      getConnection: () => {
        throw new Error('gone');
      },
    };
    expect((await verifyRollbackTargets(nodes, dead)).failed).toHaveProperty('n1');
  });
});
