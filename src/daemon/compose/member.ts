/** Assembles the etcd member that a voter runs. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { prepareEtcdStart } from '../../cluster/members/bootstrap.ts';
import { etcdTlsPaths } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import { isOnTrialOrProbation } from '../../guard/trial/trial-view.ts';
import { etcdRevokedFile } from '../certificates/etcd-revoked.ts';
import { etcdArgv } from '../etcd/argv.ts';
import { createEtcdMember, type EtcdMember } from '../etcd/member.ts';
import type { StoreContext } from './context.ts';
import { type FindEtcd, requireEtcd } from './etcd-binary.ts';

/** Returns the node's etcd member, or null if it runs none. */
export function composeMember(context: StoreContext): EtcdMember | null {
  const { config, managed, boot, paths, clock, logger } = context;
  if (managed === null) return null;
  const { nodeId } = config;
  return createEtcdMember({
    clock,
    logger,
    binary: managed.binary,
    dataDir: boot.etcd,
    pidFile: join(paths.run, 'etcd.pid'),
    logFile: join(paths.log, 'etcd.log'),
    probe: { address: managed.client, tls: context.etcdTls },
    comparesData: () => !isOnTrialOrProbation(config.base),
    argv: () => {
      const start = prepareEtcdStart(boot, nodeId, managed.peer);
      if (start.kind === 'wait') throw new ClusterError('operator-needed', start.reason, { nodeId, next: start.next });
      const list = etcdRevokedFile(boot.data);
      const revoked = existsSync(list) ? list : undefined;
      return etcdArgv({ name: nodeId, dataDir: boot.etcd, ...managed, tls: etcdTlsPaths(config), revoked, start });
    },
  });
}

/**
 * In an update, the member returns to its quorum while the daemon still loads its code. Never rejects: the voter's
 * lifecycle starts the member in every other case, and reports why it cannot.
 */
export async function startEarly(
  { config, managed, boot }: StoreContext,
  member: EtcdMember | null,
  findEtcd: FindEtcd | null,
): Promise<void> {
  try {
    if (managed === null || !isOnTrialOrProbation(config.base)) return;
    await requireEtcd(findEtcd);
    if (prepareEtcdStart(boot, config.nodeId, managed.peer).kind === 'existing') await member?.start();
  } catch {
    // The lifecycle repeats these steps.
  }
}
