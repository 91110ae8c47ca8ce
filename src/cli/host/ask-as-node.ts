/**
 * Sends a request to the voters with this node's certificate, because root's certificate may have fewer permissions.
 */

import { loadProto } from '../../api/proto.ts';
import { loadTls } from '../../api/tls.ts';
import { connectVoter } from '../../api/voter-client.ts';
import type { NodeConfig } from '../../config/node.ts';
import { asClusterError, type ErrorCode } from '../../errors.ts';

/** Allows time for the voter to transfer Raft leadership before it responds. */
const answerMs = 30_000;

export interface VoterRequest<T> {
  /** host:port of each voter, tried in order. */
  addresses: string[];
  /** The nodeIds that may answer. Undefined if the configuration names none; then any node is accepted. */
  nodes: string[] | undefined;
  ask: object;
  /** Parses the answer and throws if it is invalid. */
  read(answer: unknown): T;
  /** Errors that every voter would return. They are thrown without trying the next voter. */
  isFinal: readonly ErrorCode[];
}

/** Returns the first answer, or the reason why each voter failed. Throws ClusterError with a code in `isFinal`. */
export async function askAsNode<T>(
  { tls: files }: Pick<NodeConfig, 'tls'>,
  { addresses, nodes, ask, read, isFinal }: VoterRequest<T>,
): Promise<{ answer: T } | { silent: string[] }> {
  const [proto, tls] = [loadProto(), loadTls(files)];
  const silent: string[] = [];
  for (const address of addresses) {
    const voter = connectVoter(proto, address, tls, { connectTimeoutMs: 1_000, ...(nodes && { nodes }) });
    try {
      return { answer: read(JSON.parse(await voter.ask(JSON.stringify(ask), answerMs))) };
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (isFinal.includes(error.code)) throw error;
      silent.push(`${address}: ${error.message}`);
    } finally {
      voter.close();
    }
  }
  return { silent };
}
