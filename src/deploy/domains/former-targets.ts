/**
 * Keeps redirects from looping between hosts. After two names have swapped their roles, the former target serves the
 * application until no host redirects to it any more.
 */
import type { NodeInfo } from '../../ports/membership.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { amendDefinition } from '../5-record/amend-definition.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import { digestOfDomains } from './plan-sites.ts';

/** Returns the nodes that may have a site with earlier names. A proxy also serves while its daemon is offline. */
export function hostsBehind(definition: Definition, members: NodeInfo[]): NodeInfo[] {
  const installedOn = new Set(definition.installedOn);
  const prefix = digestOfDomains(definition);
  return members.filter((node) =>
    isOnline(node)
      ? summaryOf(node, definition.name)?.site?.digest.startsWith(prefix) === false
      : installedOn.has(node.nodeId),
  );
}

/** Reads nothing, so that an idle service costs no request (P12). */
export const mayForgetFormerTargets = (definition: Definition | null, members: NodeInfo[]): boolean =>
  definition?.formerTargets !== undefined &&
  definition.running === null &&
  hostsBehind(definition, members).length === 0;

export function forgetFormerTargets(
  deps: GatherDeps,
  service: string,
  { epoch, members }: { epoch: number; members: NodeInfo[] },
): Promise<void> {
  return amendDefinition(deps, service, epoch, (stored) => {
    const { formerTargets: _, ...definition } = stored;
    return mayForgetFormerTargets(stored, members) ? { definition } : null;
  });
}

/** Online hosts follow within seconds, so only offline ones are worth a note. */
export function redirectNotes(definition: Definition, members: NodeInfo[]): string[] {
  const held = definition.redirects?.filter((name) => definition.formerTargets?.includes(name)) ?? [];
  return held.flatMap((name) => {
    const offline = nameSome(hostsBehind(definition, members).flatMap((node) => (isOnline(node) ? [] : node.nodeId)));
    const next = 'start the daemon there, or run `claudecluster nodes remove`';
    return offline === '' ? [] : `${name} does not redirect yet, because ${offline} may still redirect to it; ${next}`;
  });
}
