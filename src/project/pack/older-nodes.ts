/** Fits a manifest to a cluster that still has nodes of 0.9.0, so that no default does harm there. */
import { ClusterError } from '../../errors.ts';
import { describeOpenNames } from '../../release/parts.ts';
import type { Manifest, Variant } from '../manifest/manifest.ts';
import { refuseNewFields, type TargetNode } from './target-nodes.ts';

/** Their packages have only Node.js 24. A release that asked for 26 there would get it at an upgrade, without a plan. */
export const hasOlderNode = (nodes: TargetNode[]): boolean => nodes.some(({ outdatedFor9 }) => outdatedFor9 !== null);

/** Throws ClusterError 'refused' for a name under .internal without `access`, and for a field that 0.9.0 cannot read. */
export function forOlderNodes<Loaded extends Variant>(variant: Loaded, nodes: TargetNode[]): Loaded {
  const older = nodes.filter(({ outdatedFor9 }) => outdatedFor9 !== null);
  if (older.length === 0) return variant;
  const mayLead = older.some(({ role, outdatedFor9 = 'release' }) => role === 'voter' && outdatedFor9 === 'release');
  const manifest = withoutPublic(mayLead ? withSafeWatch(variant) : variant.manifest);
  refuseNewFields(manifest, nodes);
  return { ...variant, manifest };
}

/**
 * A leader of 0.9.0 also rolls back after --accept-breaking, to a release that the migration has broken. That flag needs
 * `rehearse`, so a manifest with that field is watched there only if it says so.
 */
function withSafeWatch({ manifest, written }: Variant): Manifest {
  const { watchMs: _, ...unwatched } = manifest;
  return manifest.rehearse && !('watch' in written) ? unwatched : manifest;
}

/** 0.9.0 cannot read `access: public`, so the leader cannot check for it. */
function withoutPublic(manifest: Manifest): Manifest {
  const open = describeOpenNames(manifest);
  if (open !== null) throw new ClusterError('refused', open.seen, { next: open.next });
  const { isPublic: _, ...readable } = manifest;
  return readable;
}
