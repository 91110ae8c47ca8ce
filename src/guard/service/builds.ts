/** Starts and stops the builds of a service (design/hosts.md). The script never passes through here. */
import { ClusterError } from '../../errors.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import { openRevision } from '../../services/secrets/revisions.ts';
import type { BuildCommand } from '../../services/service-host.ts';
import type { ServiceGuardDeps } from './ports.ts';

/** Throws ClusterError, and errno errors. */
export async function applyBuildCommand(deps: ServiceGuardDeps, command: BuildCommand): Promise<void> {
  const { base, service, disk, unit } = deps;
  if (command.verb === 'stop-build') return unit.builds?.stop(command.id);
  if (unit.builds === undefined) throw new ClusterError('refused', `this host cannot build ${service}`);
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
