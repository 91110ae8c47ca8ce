/**
 * The only earlier release of claudecluster that this one works with, and the refusals of everything older. It moves
 * with each release (docs/internals/protocol.md). It uses no library, so the guard and root's programs can import it.
 */
import { ClusterError } from '../errors.ts';

/** `protocol` is the highest that it speaks, and `contract` is that of its package. package.json repeats them. */
export const previousRelease = { version: '0.9.0', commit: '59d584c6', protocol: 8, contract: 7 } as const;

const partsOf = (version: string): number[] => /^(\d+)\.(\d+)\.(\d+)/.exec(version)?.slice(1).map(Number) ?? [];

/** Whether a version of claudecluster precedes the previous release. Suffixes and unreadable versions do not count. */
export function isUnsupportedVersion(version: string): boolean {
  const oldest = partsOf(previousRelease.version);
  const differences = partsOf(version).map((part, index) => part - (oldest[index] ?? 0));
  return (differences.find((difference) => difference !== 0) ?? 0) < 0;
}

const { version, commit } = previousRelease;

/** What a refusal of an older release, package or client names as `wanted`. */
export const supportedVersions = `${version} or newer`;

/** How a user gets the previous release, and upgrades a cluster to it. */
export const upgradeThroughAdvice =
  `upgrade to ${version} first. In a clone of claudecluster, run \`git checkout ${commit} && npm ci\`, then ` +
  '`node dist/index.js setup`, or `node dist/index.js update dist` if the hosts have no package. Then try again';

/**
 * Refuses a cluster or host that has an older release or package.
 * @param seen who has which version, such as "host1 runs 0.8.0"
 */
export function upgradeThroughError(seen: string): ClusterError {
  return new ClusterError('refused', `claudecluster before ${version} must be upgraded through ${version}`, {
    seen,
    wanted: supportedVersions,
    next: upgradeThroughAdvice,
  });
}

/** What a user can do in place of a direct return to an older release or package. */
export const downgradeThroughAdvice = `return to ${version} first, which can return to older releases`;

/** Refuses to start, activate or install `older`, a version for which `isUnsupportedVersion` holds. */
export function downgradeThroughError(older: string): ClusterError {
  return new ClusterError('refused', `cannot return directly to claudecluster ${older}`, {
    seen: older,
    wanted: supportedVersions,
    next: downgradeThroughAdvice,
  });
}
