/** The databases that a removed service has left on its hosts: their list, and the deletion of one. */
import { createHash } from 'node:crypto';
import { outdatedPart } from '../../cluster/control/targets.ts';
import { ClusterError } from '../../errors.ts';
import { describePart } from '../../project/pack/target-nodes.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { amendLeftovers } from '../5-record/amend-definition.ts';
import { readNodes } from '../hosts.ts';
import { databaseFilesOf, withoutDatabase } from '../model/database-files.ts';
import type { Definition } from '../model/definition.ts';
import type { LeftDatabase } from './api.ts';
import { onlineNode } from './restore/restorer.ts';
import { runTask } from './tasks.ts';

/** An existing service has none. An id includes the time of the removal, so it never fits the files of a later one. */
export async function listLeftDatabases(deps: GatherDeps, definition: Definition): Promise<LeftDatabase[]> {
  const { name, removedAt } = definition;
  if (removedAt === null) return [];
  const members = new Set((await readNodes(deps)).map(({ nodeId }) => nodeId));
  return databaseFilesOf(definition)
    .filter(({ nodeId }) => members.has(nodeId))
    .map(({ nodeId, kind }) => {
      const id = createHash('sha256').update([name, removedAt, nodeId, kind].join(' ')).digest('hex').slice(0, 16);
      return { id, nodeId, kind, removedAt };
    });
}

/** Returns the deleted directory, unless the host had none. Throws ClusterError. */
export async function discardDatabase(
  deps: GatherDeps,
  definition: Definition,
  id: string,
  epoch: number,
): Promise<string[]> {
  const { name: service, removedAt } = definition;
  const database = (await listLeftDatabases(deps, definition)).find((one) => one.id === id);
  if (database === undefined) {
    const why = removedAt === null ? 'exists, so its databases stay' : `has left no database ${id.slice(0, 8)}`;
    const next = `see what you can delete: \`claudecluster snapshots discard ${service} --dry-run\``;
    throw new ClusterError('refused', `${service} ${why}`, { next });
  }
  const { nodeId, kind } = database;
  const node = await onlineNode(deps, nodeId);
  const outdated = outdatedPart(node);
  if (outdated !== undefined) {
    const { what, remedy: next } = describePart(outdated, nodeId);
    throw new ClusterError('refused', `${what} on ${nodeId} is older than ${protocol9Needs.version}`, { nodeId, next });
  }
  // A deployment may begin meanwhile. The host then either deletes before its first use of the files, or refuses.
  const task = { does: 'discard-database', kind } as const;
  const { path } = await runTask(deps, { service, node, epoch }, deps.clock.randomId(8), task);
  await amendLeftovers(deps, service, epoch, (stored) =>
    stored.removedAt === removedAt ? withoutDatabase(stored, database) : null,
  );
  return path === null ? [] : [path];
}
