/** Chooses the guard that this version's supervisor runs, as src/supervisor/node/guard-runner.ts does. */
import { guardCandidates } from '../../src/supervisor/node/guard-runner.ts';
import { damaged } from './release-trees.ts';
import type { Host } from './types.ts';

/** Returns the release whose guard runs, or null if none is intact and the supervisor uses its own copy. */
export function guardOf(host: Host): string | null {
  const candidates = guardCandidates(host.base).slice(0, 3);
  return candidates.find(({ hash }) => hash !== null && damaged(host, hash) === null)?.hash ?? null;
}
