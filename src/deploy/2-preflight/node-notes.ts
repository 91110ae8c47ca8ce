/** Says in a plan that a host's `node` changes its major version for the service (release/host-node.ts). Pure. */
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { Platform } from '../../ports/membership.ts';
import { nodeOn } from '../../release/host-node.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan } from '../service-api.ts';

/** Returns undefined for a release that has no use for the host's Node.js, or may have brought its own. */
function majorOn(platform: Platform, { nodeMajor, arch, unit, static: isStatic }: ReleaseSettings): string | undefined {
  if (nodeMajor === undefined && (arch ?? unit ?? isStatic) !== undefined) return undefined;
  return nodeOn(platform, nodeMajor ?? 24)?.split('.')[0];
}

export function nodeChangeNotes({ definition, target, members }: DeployInput, { action, order }: DeployPlan): string[] {
  const changes = order.flatMap(({ nodeId, from, does }) => {
    const platform = members.find((node) => node.nodeId === nodeId)?.platform;
    const before = findRelease(definition, from?.buildHash)?.settings;
    // The host's own Node.js serves every release.
    if (does !== 'change' || !before || !platform?.node26 || platform.node26 === platform.node) return [];
    const [old, next] = [majorOn(platform, before), majorOn(platform, target.settings)];
    if (next === undefined || old === next || (old === undefined && target.settings.nodeMajor === undefined)) return [];
    return [{ nodeId, change: old === undefined ? `to ${next}` : `from ${old} to ${next}` }];
  });
  const keep =
    action === 'deploy' && target.settings.nodeMajor
      ? '. To stay on 24, write `"engines": { "node": "24" }` in package.json'
      : '';
  return [...Map.groupBy(changes, ({ change }) => change)].map(
    ([change, hosts]) => `Node.js changes ${change} on ${nameSome(hosts.map(({ nodeId }) => nodeId))}${keep}`,
  );
}
