/** The settings that mount the `writable` directories of a release in the service's units (ADR 52). */
import { join } from 'node:path';
import { nodePaths } from '../../base/paths.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { copyOf } from '../writable.ts';
import type { ServicePaths } from './paths.ts';

/**
 * Returns a drop-in, or '' if the release has no such directories. The service's user exists only while one of its units
 * runs, so with `handOver` the unit gives it the copies before the start.
 */
export function formatWritable(
  { name, base }: ServicePaths,
  release: string,
  { writable = [] }: Pick<ServiceSpec, 'writable'>,
  { handOver }: { handOver: boolean },
): string {
  if (writable.length === 0) return '';
  // Only `ensureCopy` creates a source, after it has checked both paths. systemd skips a mount without one.
  const lines = writable.map(
    (path) => `BindPaths=-${join(copyOf(base, release), path)}:${join(nodePaths(base).releases, release, path)}`,
  );
  if (handOver)
    lines.push(`ExecStartPre=-+/usr/lib/claudecluster/service-event own ${name} ${release} ${writable.join(' ')}`);
  return `[Service]\n${lines.join('\n')}\n`;
}
