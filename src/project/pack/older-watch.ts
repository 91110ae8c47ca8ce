/** Keeps the default of `watch` from doing harm in a cluster whose leader may be older than 0.10.0. */
import type { Variant } from '../manifest/manifest.ts';
import type { TargetNode } from './target-nodes.ts';

/**
 * Such a leader also rolls back after --accept-breaking, to a release that the migration has broken. That flag needs
 * `rehearse`, so a manifest with that field is watched there only if it says so.
 */
export function withSafeWatch<Loaded extends Variant>(variant: Loaded, nodes: TargetNode[]): Loaded {
  const mayLeadOlder = nodes.some(
    ({ role, outdatedFor9 = 'release' }) => role === 'voter' && outdatedFor9 === 'release',
  );
  if (!mayLeadOlder || !variant.manifest.rehearse || 'watch' in variant.written) return variant;
  const { watchMs: _, ...manifest } = variant.manifest;
  return { ...variant, manifest };
}
