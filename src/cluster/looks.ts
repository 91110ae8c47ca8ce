/** Has every node verify its rollback target before an update. */
import { asClusterError } from '../errors.ts';
import type { ClientPool } from '../ports/agent.ts';
import { runVerb } from './run-verb.ts';
import type { NodeObservation, Observation } from './update/observation.ts';

/** A verification older than this is repeated, ms. */
const freshMs = 3_600_000;
/** Time to hash a large release on a slow disk, ms. */
const verifyTimeoutMs = 120_000;

export interface FreshLooks {
  /** Number of nodes that were asked to verify. The result is in their next health report. */
  asked: number;
  /** The reason why a verification could not run, by nodeId. */
  failed: Record<string, string>;
}

/**
 * Observes the cluster after every node has verified its rollback target (P7). Also returns the nodes that could not.
 */
export async function lookedObservation(
  eyes: { observe(): Promise<Observation> },
  clientPool: ClientPool,
): Promise<{ observation: Observation; unverified: FreshLooks['failed'] }> {
  const observation = await eyes.observe();
  const { asked, failed: unverified } = await freshLooks(observation.nodes, clientPool);
  return { observation: asked === 0 ? observation : await eyes.observe(), unverified };
}

/**
 * Runs `node verify` concurrently on the nodes that have not verified within the last hour. Skips builds that do not
 * report verifications (P11). Never rejects.
 */
export async function freshLooks(nodes: NodeObservation[], clientPool: ClientPool): Promise<FreshLooks> {
  const stale = nodes.filter(({ health }) => {
    const ago = health?.lastLookMsAgo;
    return health !== null && health.trial === null && ago !== undefined && (ago === null || ago > freshMs);
  });
  const failed: FreshLooks['failed'] = {};
  await Promise.all(
    stale.map(async (node) => {
      try {
        await runVerb({ clientPool }, node, ['claudecluster', 'node', 'verify', '--json'], verifyTimeoutMs);
      } catch (thrown) {
        const error = asClusterError(thrown);
        // After 'verify-failed' the verification did run, and the health report shows the damage.
        if (error.code !== 'verify-failed') failed[node.nodeId] = error.message;
      }
    }),
  );
  return { asked: stale.length, failed };
}
