/** Changes the configuration of a running local cluster. */
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DevCluster } from './dev-cluster.ts';
import { daemonOf } from './processes.ts';
import { waitFor } from './wait.ts';

/** Adds lines to the configuration of each node, and restarts its daemon, one after the other. */
export async function reconfigure(cluster: DevCluster, lines: (at: number) => string): Promise<void> {
  for (const [at, { base, nodeId }] of cluster.nodes.entries()) {
    appendFileSync(join(base, 'config.yaml'), `\n${lines(at)}\n`);
    const before = daemonOf(base)?.pid ?? 0;
    process.kill(before, 'SIGTERM');
    const isBack = async (): Promise<boolean> => {
      if ([undefined, before].includes(daemonOf(base)?.pid)) return false;
      const { nodes, cluster: now } = await cluster.status();
      return now.leader !== null && nodes.every(({ healthy, status }) => healthy && status === 'active');
    };
    await waitFor(`${nodeId} to be back`, isBack, { timeoutMs: 60_000, everyMs: 200 });
  }
}
