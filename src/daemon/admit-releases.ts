/** Decides which releases a node with this configuration accepts. */

import { isInstalled, type NodeConfig } from '../config/node.ts';
import { type Admit, createAdmit } from '../release/signed/admit.ts';

export function admitReleases(config: Pick<NodeConfig, 'base' | 'own' | 'releases'>): Admit {
  const { base, releases } = config;
  // On an installed host only the root helper writes root's files, and it repeats the check.
  return createAdmit({ base, required: releases.require === 'signed', keeps: !isInstalled(config) });
}
