/**
 * What a release's daemon and the programs of an installed package expect of each other: requests and answers, the sign of
 * health, how a start is ordered. A release names what it needs as `claudecluster.host` in its package.json, inside the hashed tree.
 */
import { join } from 'node:path';
import { readTextOrNull } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { fieldsOf } from '../../../trial/trial-file.ts';

/** The contract version that this package provides. */
export const hostContract = 1;

/** Throws ClusterError 'refused' if the release in `dir` needs a newer contract, or declares none. */
export function needHostContract(dir: string, ours = hostContract): void {
  const manifest = fieldsOf(readTextOrNull(join(dir, 'package.json')) ?? '') ?? {};
  const needs = fieldsOf(JSON.stringify(manifest.claudecluster ?? {}))?.host;
  if (typeof needs === 'number' && needs >= 1 && needs <= ours) return;
  const version = String(manifest.version ?? '').slice(0, 40);
  if (typeof needs === 'number' && needs > ours) {
    throw new ClusterError('refused', `release ${version} needs a newer package on this host`, {
      seen: `contract ${ours}`,
      wanted: `contract ${needs}`,
      next: `apt install the claudecluster package of ${version} on every host (this does not affect the running daemon), then update`,
    });
  }
  throw new ClusterError('refused', `release ${version} cannot run on an installed host`, {
    seen: 'no claudecluster.host in its package.json: it is older than the package',
    next: 'use a newer release',
  });
}
