/**
 * Decides whether dpkg may purge a running node. A purge deletes its data while the other voters still count its vote.
 */
import { parse } from 'yaml';
import { z } from 'zod';
import { parseAs } from '../../base/parse-as.ts';

const nodeConfig = z.looseObject({ nodeId: z.string(), role: z.enum(['voter', 'worker']).default('voter') });
const status = z.looseObject({ nodes: z.array(z.looseObject({ nodeId: z.string(), role: z.string() })) });

/**
 * Returns why the purge must stop, or null if it may proceed.
 * @param config the text of the node's configuration
 * @param statusJson the output of `claudecluster status --json`; '' if there was none, which refuses every voter
 */
export function refusePurge(config: string, statusJson: string): string | null {
  const { nodeId, role } = nodeConfig.parse(parse(config));
  if (role !== 'voter') return null;
  const seen = parseAs(statusJson, status);
  if (!('value' in seen)) {
    return `${nodeId} is a voter, its cluster is not responding, and a purge deletes its data: see "claudecluster status"`;
  }
  const voters = seen.value.nodes.filter((one) => one.role === 'voter').map((one) => one.nodeId);
  const others = voters.filter((one) => one !== nodeId);
  if (!voters.includes(nodeId) || others.length === 0) return null;
  return (
    `${nodeId} is an active voter, and a purge deletes its data: ${others.join(', ')} would still count its vote. ` +
    'Run "claudecluster leave" first, and purge again'
  );
}
