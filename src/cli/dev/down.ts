/** `dev down`: stops a local cluster, and optionally removes it. */
import { existsSync, lstatSync } from 'node:fs';
import type { Context } from '../../client/context.ts';
import { ClusterError } from '../../errors.ts';
import { readDevCluster } from './create.ts';
import { removeCluster } from './directory.ts';
import { type DevCluster, devPaths } from './layout.ts';
import { stopNodes } from './processes.ts';

export interface DevDownResult {
  nodes: number;
  /** Processes that were killed because they had no supervisor or did not stop on request. */
  ended: string[];
  purged: boolean;
}

/** Stops the cluster in the directory, and with `purge` removes it. Does nothing if the directory does not exist. */
export async function devDown(ctx: Context, dir: string, purge: boolean): Promise<DevDownResult> {
  const cluster = readDevClusterOrNull(dir, purge);
  const ended = cluster ? await stopNodes(cluster.nodes, ctx.clock) : [];
  const ours = cluster !== null || existsSync(devPaths(dir).making);
  if (purge && ours) await removeCluster(dir);
  if (purge && !ours && isDirectory(dir)) {
    throw new ClusterError('usage', `${dir} is not a local cluster; nothing was removed`, {
      wanted: 'a directory created by dev up',
      next: 'choose another --dir, or remove the directory manually',
    });
  }
  return { nodes: cluster?.nodes.length ?? 0, ended, purged: purge && ours };
}

/** An unreadable marker must not prevent a purge. */
function readDevClusterOrNull(dir: string, purge: boolean): DevCluster | null {
  try {
    return readDevCluster(dir);
  } catch (thrown) {
    if (purge) return null;
    throw thrown;
  }
}

function isDirectory(dir: string): boolean {
  try {
    return lstatSync(dir).isDirectory();
  } catch {
    return false;
  }
}
