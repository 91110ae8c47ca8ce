/** Merges the recent audit entries of all voters. Changes go to the leader, and any voter may have been the leader. */

import type { AuditLine } from '../agent/audit/line.ts';
import { asClusterError } from '../errors.ts';
import type { Session } from './session.ts';

export interface LastChanges {
  /** Newest first. */
  lines: (AuditLine & { nodeId: string })[];
  /** Voters that could not be read, with the reason. */
  missing: { nodeId: string; why: string }[];
}

/** Returns at most `count` entries in total. Throws ClusterError if the list of voters is unavailable. */
export async function lastChanges(
  { control, lastChanges: of }: Pick<Session, 'control' | 'lastChanges'>,
  count: number,
): Promise<LastChanges> {
  const { nodes } = await control.status();
  const missing: LastChanges['missing'] = [];
  const ask = async (node: (typeof nodes)[number]): Promise<LastChanges['lines']> => {
    const { nodeId } = node;
    try {
      return (await of(node, count)).map((line) => ({ ...line, nodeId }));
    } catch (thrown) {
      missing.push({ nodeId, why: asClusterError(thrown).message });
      return [];
    }
  };
  const all = (await Promise.all(nodes.filter(({ role }) => role === 'voter').map(ask))).flat();
  const lines = all.sort((one, other) => Date.parse(other.at) - Date.parse(one.at)).slice(0, count);
  return { lines, missing };
}
