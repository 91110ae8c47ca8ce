/** Decides whether a service takes defaults from its image. A new one does, and each keeps that choice. */
import type { KnownImage } from '../../ports/images.ts';
import { hasPort } from '../../services/spec.ts';
import { conflictWithPort } from '../image/image-defaults.ts';
import type { ImageChoices, Manifest } from '../manifest/manifest.ts';
import { hasOlderNode } from './older-nodes.ts';
import type { TargetNode } from './target-nodes.ts';

/** What the cluster has of a service. `image` is absent if its release is a directory. */
export type ExistingService = { image?: Pick<KnownImage, 'defaults' | 'port'> | undefined };

/**
 * Returns the manifest with `imageDefaults`, if they apply. Nodes of 0.9.0 cannot read that key, so a service that is
 * created beside one goes without.
 * @param existing null for a new service
 */
export function chooseImageDefaults(
  manifest: Manifest,
  { takesDefaults, unset }: ImageChoices,
  existing: ExistingService | null,
  nodes: TargetNode[],
): Manifest {
  const { defaults, port } = existing?.image ?? {};
  if (!(takesDefaults ?? (existing === null ? !hasOlderNode(nodes) : defaults !== undefined))) return manifest;
  const chosen = { ...manifest, imageDefaults: unset };
  const keepsPort = port !== undefined && defaults?.includes('port') && unset.includes('port') && hasPort(manifest);
  return keepsPort && conflictWithPort(manifest, port) === null ? { ...chosen, network: { port } } : chosen;
}
