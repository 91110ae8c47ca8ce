/** The steps of a CA rotation, and each node's progress through them (daemon/certificates/ca-rotation.ts). */
import { z } from 'zod';
import { parseOrNull } from '../../base/parse-as.ts';
import { keys } from '../../base/store-keys.ts';
import { ClusterError } from '../../errors.ts';
import type { NodeStatus } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';

/**
 * - `trust`: every node trusts both the old and the new CAs.
 * - `people`: the new CAs issue all new certificates.
 * - `reissue`: the nodes get certificates from the new CAs.
 * - `drop`: the nodes stop trusting the old CAs.
 * - `done`: no node has anything left to do.
 *
 * A rotation can be cancelled only during `trust`, before the new CAs have issued a certificate. It then moves to
 * `done`.
 */
export const caSteps = ['trust', 'people', 'reissue', 'drop', 'done'] as const;
export type CaStep = (typeof caSteps)[number];

export interface CaProgress {
  /** Identifies the rotation. */
  id: string;
  step: CaStep;
}

const schema = z.looseObject({ id: z.string(), step: z.enum(caSteps) });

/** Returns null if the cluster still has its original CAs. Throws ClusterError 'unavailable'. */
export async function readCaProgress(store: Pick<Store, 'get'>): Promise<CaProgress | null> {
  const stored = parseOrNull((await store.get(keys.cas))?.value, schema);
  return stored && { id: stored.id, step: stored.step };
}

/** Returns the command that continues a rotation from this step. Any operator may run it. */
export const continueRotationCommand = (step: string): string =>
  `claudecluster ca rotate${step === 'trust' ? '' : ' --continue'}`;

/** The progress marker that a node reports. It equals the cluster's once the node has completed the step. */
export const caProgressMarker = ({ id, step }: CaProgress): string => `${id} ${step}`;

/**
 * Returns the online nodes that have not completed the current step; none if no rotation is running. An offline worker
 * rejoins later with a token.
 */
export function lateNodes(
  nodes: readonly { nodeId: string; status: NodeStatus; certificate?: { cas?: string | undefined } }[],
  progress: CaProgress | undefined,
): string[] {
  if (progress === undefined || progress.step === 'done') return [];
  const late = nodes.filter(
    ({ status, certificate }) => status !== 'offline' && certificate?.cas !== caProgressMarker(progress),
  );
  return late.map(({ nodeId }) => nodeId);
}

/** A host that joined during a rotation would trust only some nodes. Throws ClusterError 'refused' or 'unavailable'. */
export async function refuseDuringCaRotation(store: Pick<Store, 'get'>): Promise<void> {
  const progress = await readCaProgress(store);
  if (progress === null || progress.step === 'done') return;
  throw new ClusterError('refused', 'no host can join during a CA rotation', {
    seen: `the rotation is at step "${progress.step}"`,
    next: `finish the rotation first: ${continueRotationCommand(progress.step)}`,
  });
}
