/** Finds the `data` directories of a service before and after a user's deployment or rollback. */

import type { DeploymentsDeps } from '../hosts.ts';
import { findRelease, type KnownRelease } from '../model/definition.ts';
import type { DeployInput } from './input.ts';

/** Only a note depends on the answer, so it must not hold up a rollback. */
const timeoutsMs = { deploy: 15_000, rollback: 2_000 };
const maxAsked = 2;

export async function findDataPaths(deps: DeploymentsDeps, input: DeployInput): Promise<DeployInput['dataPaths']> {
  const { request, stragglers, definition, tombstone, target, members, reports } = input;
  const { service, action } = request;
  // The directories of an adopted service stay linked without `data`.
  if ((action !== 'deploy' && action !== 'rollback') || stragglers !== null || definition?.adopted) return undefined;

  /** A leader before 0.7.0 recorded no paths, so a node with the release reads them. Returns null if none does. */
  const pathsOf = async ({ version: { buildHash: release }, settings }: KnownRelease): Promise<string[] | null> => {
    if (settings.data !== undefined || settings.hasData === false) return settings.data ?? [];
    const answers = members
      .filter(({ nodeId }) => reports.get(nodeId)?.staged.includes(release))
      .slice(0, maxAsked)
      .map((node) => deps.agents(node).call(service, 'inspect', { release }, { timeoutMs: timeoutsMs[action] }));
    const found = await Promise.any(answers).catch(() => null);
    return found && (found.spec.data ?? []);
  };

  // An aborted deployment leaves hosts on its release.
  const inUse = new Set([...reports.values()].map(({ installed }) => installed));
  inUse.add((tombstone?.keepData ? tombstone.previous : definition?.current) ?? '');
  inUse.delete(target.version.buildHash);
  const replaced = [...inUse].flatMap((hash) => findRelease(definition ?? tombstone ?? null, hash) ?? []);
  if (replaced.every(({ settings }) => settings.hasData === false)) return undefined;
  const [after, ...before] = await Promise.all([pathsOf(target), ...replaced.map(pathsOf)]);
  if (after === null || before.includes(null)) return 'unknown';
  return { before: [...new Set(before.flatMap((paths) => paths ?? []))], after };
}
