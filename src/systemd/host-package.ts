/**
 * The installed package and its contract with a release's daemon: requests and answers, the health marker and the start
 * procedure. A release declares the contract that it needs as `claudecluster.host` in its package.json, inside the
 * hashed tree.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { readTextOrNull } from '../base/files.ts';
import { fieldsOf, isCount, readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import type { HostPackage } from '../ports/membership.ts';

/** The contract version that this package provides, as in packaging/package.json. */
export const hostContract = 8;

/** Throws ClusterError 'refused' if the release in `dir` needs a newer contract, or declares none. */
export function requireHostContract(dir: string, ours = hostContract): void {
  const manifest = fieldsOf(readTextOrNull(join(dir, 'package.json')) ?? '') ?? {};
  const needs = fieldsOf(JSON.stringify(manifest.claudecluster ?? {}))?.host;
  if (typeof needs === 'number' && needs >= 1 && needs <= ours) return;
  const version = String(manifest.version ?? '').slice(0, 40);
  if (typeof needs === 'number' && needs > ours) {
    throw new ClusterError('refused', `release ${version} needs a newer package on this host`, {
      seen: `contract ${ours}`,
      wanted: `contract ${needs}`,
      next: `run \`claudecluster setup\` from a client of ${version}; or apt install the claudecluster package of ${version} on every host, then update`,
    });
  }
  throw new ClusterError('refused', `release ${version} cannot run on an installed host`, {
    seen: 'no claudecluster.host in its package.json',
    next: 'use a release that `npm run build` has made',
  });
}

/**
 * Reads the versions of the programs in the package directory `home`, which no release can change. Returns null if they
 * are missing or invalid, which can happen during a package upgrade.
 */
export function readHostPackage(home: string): HostPackage | null {
  const own = readPrograms(home);
  if (own === null) return null;
  const previous = join(home, 'previous');
  const guard = existsSync(join(previous, 'in-charge')) ? readPrograms(previous) : own;
  if (guard === null) return null;
  const contract = Math.min(own.contract, guard.contract);
  return { package: own.version, helper: own.version, guard: guard.version, contract };
}

function readPrograms(dir: string): { version: string; contract: number } | null {
  const { version, contract } = readFields(join(dir, 'host.json'));
  return typeof version === 'string' && isCount(contract) ? { version, contract } : null;
}
