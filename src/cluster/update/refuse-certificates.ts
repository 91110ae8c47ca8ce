/** Refuses an update if a node's certificate expires soon (P8). Pure. */
import type { NodeObservation } from './observation.ts';
import type { Refusal } from './refusal.ts';
import { refusal } from './refuse-cluster.ts';

const dayMs = 86_400_000;
/**
 * Renewal is due after two thirds of the lifetime. Of 30 days, the last 7 cause a warning and the last one a refusal.
 */
const late = { warnMs: 7 * dayMs, warnPart: 7 / 30, refuseMs: dayMs, refusePart: 1 / 30 };

const next = (nodeId: string): string =>
  `run \`claudecluster certs renew ${nodeId}\`; the node's log shows why it was not renewed`;
const leftOf = (leftMs: number): string => `${Math.max(0, Math.round((leftMs / dayMs) * 10) / 10)} days left`;

/** Refuses a node whose certificate is about to expire, because the update could not finish after that. */
export function refuseCertificate({ nodeId, certificate }: NodeObservation): Refusal[] {
  if (certificate === undefined) return [];
  const { leftMs, lifeMs } = certificate;
  if (leftMs >= Math.min(late.refuseMs, lifeMs * late.refusePart)) return [];
  return [refusal('certificate', nodeId, `its certificate has ${leftOf(leftMs)}`, 'a day or more', next(nodeId))];
}

/** Returns warnings about overdue certificate renewals. */
export function noteCertificates(nodes: readonly NodeObservation[]): string[] {
  return nodes.flatMap((node) => {
    const { nodeId, certificate } = node;
    if (certificate === undefined || refuseCertificate(node).length > 0) return [];
    const { leftMs, lifeMs } = certificate;
    if (leftMs >= Math.min(late.warnMs, lifeMs * late.warnPart)) return [];
    return [`the certificate of ${nodeId} has ${leftOf(leftMs)}, and should have been renewed: ${next(nodeId)}`];
  });
}
