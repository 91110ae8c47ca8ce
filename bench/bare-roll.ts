/**
 * The baseline for the write gap: a rolling restart of etcd without the updater. Each member in turn transfers the Raft
 * leadership and restarts.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createEtcdMaintenance } from '../src/adapters/etcd/maintenance.ts';
import { systemClock } from '../src/adapters/system-clock.ts';
import { loadTls } from '../src/api/tls.ts';
import { etcdTlsPaths, loadNodeConfig } from '../src/config/node.ts';
import type { RaftAdmin, RaftMember } from '../src/ports/raft.ts';
import type { DevCluster } from '../test/support/dev-cluster.ts';
import { waitFor } from '../test/support/wait.ts';

const restartMs = 60_000;

/** Restarts the members of these nodes in turn. Returns when all members serve again. */
export async function rollMembers(cluster: DevCluster, nodes = cluster.nodes): Promise<void> {
  const configs = cluster.nodes.map(({ base }) => loadNodeConfig(join(base, 'config.yaml')));
  const [first] = configs;
  if (first === undefined) throw new Error('the cluster has no nodes');
  const endpoints = configs.flatMap(({ etcd }) => (etcd && 'client' in etcd ? [etcd.client] : []));
  const admin = createEtcdMaintenance({ endpoints, tls: loadTls(etcdTlsPaths(first)), clock: systemClock });
  try {
    for (const { base, nodeId } of nodes) {
      await waitFor(`another Raft leader than ${nodeId}`, () => ensureNotRaftLeader(admin, nodeId), {
        timeoutMs: restartMs,
      });
      const before = memberPid(base);
      process.kill(before, 'SIGTERM');
      await waitFor(`another etcd on ${nodeId}`, () => memberPid(base) !== before, { timeoutMs: restartMs });
      await waitFor('every member to serve', () => allServe(admin), { timeoutMs: restartMs });
    }
  } finally {
    await admin.close();
  }
}

/** Returns true if another member is the Raft leader. Requests a transfer if this one is; the caller then retries. */
async function ensureNotRaftLeader(admin: RaftAdmin, nodeId: string): Promise<boolean> {
  const members = await admin.members();
  const own = members.find(({ name }) => name === nodeId);
  const other = members.find(({ name }) => name !== nodeId);
  if (own === undefined || other === undefined) throw new Error(`${nodeId} has no member, or no other one`);
  const { leaderMemberId } = await admin.status(addressOf(own));
  if (leaderMemberId !== own.memberId) return leaderMemberId !== '';
  // A transfer to a member that has just started may fail after an election timeout.
  await admin.moveLeader(addressOf(own), other.memberId).catch(() => undefined);
  return false;
}

async function allServe(admin: RaftAdmin): Promise<boolean> {
  try {
    const all = await Promise.all((await admin.members()).map((one) => admin.status(addressOf(one))));
    return all.every(({ leaderMemberId, errors }) => leaderMemberId !== '' && errors.length === 0);
  } catch {
    return false; // one of them does not answer yet
  }
}

const addressOf = (member: RaftMember): string => member.addresses[0] ?? '';

const memberPid = (base: string): number =>
  (JSON.parse(readFileSync(join(base, 'run/etcd.pid'), 'utf8')) as { pid: number }).pid;
