/**
 * Redacts log excerpts from documents. A build's log may contain paths, addresses or secrets, so only operators and
 * deployers may read it.
 */
import type { Identity, Role } from './identity.ts';

const hidden = ['evidence', 'logTail'];

const mayRead: readonly Role[] = ['operator', 'deployer'];

/**
 * Serialises a document for a caller; redacted fields keep their shape. Nodes get the redacted form too: voters read
 * the store directly, and workers do not need the logs.
 */
export function documentFor({ role }: Pick<Identity, 'role'>, value: unknown): string {
  if (mayRead.includes(role)) return JSON.stringify(value ?? null);
  return JSON.stringify(value ?? null, (name, part: unknown) => {
    if (!hidden.includes(name)) return part;
    return Array.isArray(part) ? [] : null;
  });
}
