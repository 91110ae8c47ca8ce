/** Derives the names and the hosts that a service has after a deployment. Pure. */

import { planMoves } from '../domains/move.ts';
import { namesAfter } from '../domains/rules.ts';
import { placementWithTargets } from '../domains/targets.ts';
import { placementAfterMove } from '../snapshots/move/former-hosts.ts';
import { placementAfter } from './data-hosts.ts';
import { placementWithDatabase } from './database-host.ts';
import type { DeployInput } from './input.ts';

/** @param input has its target, and the `hosts` of the manifest or else of the definition */
export function withPlacement(input: DeployInput): DeployInput {
  const named = { ...input, ...namesAfter(input) };
  const moved = { ...named, ...planMoves(named) };
  const usual = placementWithTargets(moved, (one) => placementWithDatabase(one, placementAfter(one)));
  return { ...moved, hosts: placementAfterMove(moved, usual) };
}
