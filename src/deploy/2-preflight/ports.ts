/** Refuses a release whose fixed ports another service or program of the host has. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { fixedPortsOf, matchesPlacement } from '../../services/spec.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { hasInstance, summaryOf } from '../hosts.ts';
import { type Definition, findRelease, type KnownRelease } from '../model/definition.ts';
import { selects, summarisedWeb } from '../model/processes.ts';

/** The field of the manifest that has this port of the host. */
export const fieldOfPort = (settings: ReleaseSettings, port: number): string =>
  port === settings.port ? '`port`' : '`publicPorts`';

/** The ports that the service has on the node, or will have after its running deployment. */
function portsOn(node: NodeInfo, definition: Definition): number[] {
  const { name, adopted, hosts, running, releases } = definition;
  const isHere = (release: KnownRelease | undefined, placement: Definition['hosts']): boolean =>
    matchesPlacement(placement, node) &&
    (adopted?.some(({ nodeId }) => nodeId === node.nodeId) ?? true) &&
    selects(release?.settings, webProcess, node);
  const current = findRelease(definition, definition.current);
  // A deployment puts its target first among the releases.
  const [latest] = releases;
  const summary = summaryOf(node, name);
  return [
    current && isHere(current, hosts) ? fixedPortsOf(current.settings) : [],
    running && isHere(latest, running.hosts) ? fixedPortsOf({ ...latest?.settings, port: running.port }) : [],
    summary && hasInstance(node, name) && summarisedWeb(summary) !== 'absent' ? (summary.port ?? []) : [],
  ].flat();
}

/**
 * A published port needs all addresses of the host, so it conflicts with any listener. An application may listen on another
 * address than the program that has its `port`, so that only gets a note.
 */
export function refusePorts({ target: { settings }, others, facts }: DeployInput, node: NodeInfo): Refusal[] {
  if (!selects(settings, webProcess, node)) return [];
  const { nodeId } = node;
  return fixedPortsOf(settings).flatMap((port) => {
    const owner = others.find((other) => portsOn(node, other).includes(port));
    if (owner !== undefined) {
      const next = `change ${fieldOfPort(settings, port)} or \`hosts\` in claudecluster.yaml`;
      return refusal('port', nodeId, `${owner.name} uses port ${port}`, 'a port that no other service uses', next);
    }
    const pair = settings.publishedPorts?.find(({ host }) => host === port);
    if (pair === undefined || !facts.get(nodeId)?.takenPorts?.includes(port)) return [];
    const example = `${port === 2222 ? 2223 : 2222}:${pair.image}`;
    const next = `give \`publicPorts\` another port of the host, such as ${example}, or stop that program (\`ss -ltnp\` names it)`;
    return refusal('port', nodeId, `another program listens on port ${port} of ${nodeId}`, 'a free port', next);
  });
}
