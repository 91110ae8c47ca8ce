/**
 * Redacts log excerpts from documents. A build's log may contain paths, addresses or secrets, so only operators and
 * deployers may read it. An app-deployer gets only the documents of its own services.
 */
import type { Identity, Role } from './identity.ts';

const hidden = ['evidence', 'logTail', 'invalidIndexes'];

export const logReaders: readonly Role[] = ['operator', 'deployer', 'app-deployer'];

/**
 * Serialises a document for a caller; redacted fields keep their shape. Nodes get the redacted form too: voters read
 * the store directly, and workers do not need the logs.
 */
export function documentFor({ role }: Pick<Identity, 'role'>, value: unknown): string {
  if (logReaders.includes(role)) return JSON.stringify(value ?? null);
  return JSON.stringify(value ?? null, (name, part: unknown) => {
    // The output of a job.
    if (name === 'lines' && Array.isArray(part)) return [];
    if (!hidden.includes(name)) return part;
    return Array.isArray(part) ? [] : null;
  });
}
