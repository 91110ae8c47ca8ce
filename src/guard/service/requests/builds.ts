/** Starts and stops the builds of a service (design/hosts.md). The script never passes through here. */
import { lstatSync, lutimesSync } from 'node:fs';
import { join } from 'node:path';
import { orElse, quietly } from '../../../base/files.ts';
import { ClusterError } from '../../../errors.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import { installMarks } from '../../../services/build-protocol.ts';
import { openRevision } from '../../../services/secrets/revisions.ts';
import type { BuildCommand } from '../../../services/service-host.ts';
import type { ServiceGuardDeps } from '../ports.ts';

/** Throws ClusterError, and errno errors. */
export async function applyBuildCommand(deps: ServiceGuardDeps, command: BuildCommand): Promise<void> {
  const { base, service, disk, unit } = deps;
  if (command.verb === 'stop-build') return unit.builds?.stop(command.id);
  if (unit.builds === undefined) throw new ClusterError('refused', `this host cannot build ${service}`);
  if (command.verb === 'reuse-install') return reuseInstall(unit.builds.caches());
  const { verb: _, secrets: revision, names, ...limits } = command;
  const secrets = names.length === 0 ? {} : openRevision(deps, revision, names);
  const missing = names.filter((name) => !Object.hasOwn(secrets, name));
  if (missing.length > 0) {
    const next = `claudecluster secrets set ${service} ${missing[0]}`;
    throw new ClusterError('not-found', `the build needs secrets that are not set: ${missing.join(', ')}`, { next });
  }
  createServiceBase(base, disk);
  await unit.builds.start({ ...limits, secrets });
}

/** It opens nothing that a build wrote, and stops at a link. A host deletes a cache whose time is a month old. */
export function reuseInstall(caches: string[]): void {
  const exists = (path: string): boolean => orElse(() => !lstatSync(path).isSymbolicLink(), false);
  const cache = caches.find((dir) => installMarks.every((mark) => exists(join(dir, mark))));
  if (cache === undefined) throw new ClusterError('not-found', 'the build cache has no result of `install`');
  quietly(() => lutimesSync(cache, new Date(), new Date()));
}
