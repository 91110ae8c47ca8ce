/** Warns before the removal of a node leaves data behind, ends its forwarding, or moves singletons that it may still run. */

import { type Context, type GlobalOptions, printRemark } from '../../client/context.ts';
import { domainsOf, listText } from '../../client/services/words.ts';
import type { Session } from '../../client/session.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { asClusterError, isTransient } from '../../errors.ts';

/** What ends with a node that services have moved away from. Empty if nothing does. */
export function formerHostWarnings(views: ServiceView[], nodeId: string): string[] {
  const forwarded = views.filter(({ forwardedBy }) => forwardedBy?.includes(nodeId));
  const domains = forwarded.flatMap(domainsOf);
  const withCopy = views.filter(({ oldDataOn }) => oldDataOn?.includes(nodeId)).map(({ name }) => name);
  return [
    domains.length > 0 &&
      `${nodeId} still forwards ${listText(domains)}. Visitors get no answer afterwards if DNS still leads them to ${nodeId}.`,
    withCopy.length > 0 &&
      `${nodeId} still has the old data of ${listText(withCopy)}, which stays on its disk. To delete it, first run \`claudecluster snapshots discard ${withCopy.length === 1 ? withCopy[0] : 'NAME'}\`.`,
  ].flatMap((warning) => warning || []);
}

function dataWarnings(views: ServiceView[], nodeId: string): string[] {
  const withData = views.filter(({ data }) => data?.hosts.includes(nodeId));
  if (withData.length === 0) return [];
  const [movable] = withData.filter(({ nodes }) => nodes.length === 1 && nodes[0]?.state !== 'offline');
  const advice = movable
    ? ` To keep it, first run \`claudecluster services move ${movable.name} --to NODE\`, or \`claudecluster nodes retire ${nodeId} --to NEW\` for all services.`
    : '';
  const names = listText(withData.map(({ name }) => name));
  return [`${nodeId} has data of ${names}, which is not copied to another host.${advice}`];
}

/**
 * Returns false if the user declines. Scripts have always removed nodes without a flag, so only a terminal is asked.
 */
export async function confirmRemoval(
  ctx: Context,
  { services }: Pick<Session, 'services'>,
  nodeId: string,
  { yes, json }: GlobalOptions & { yes?: boolean },
): Promise<boolean> {
  // A cluster that is too old for services has no singletons, and the removal reports a lasting error itself.
  const views = await services
    .list()
    .catch((thrown: unknown) => (isTransient(asClusterError(thrown).code) ? null : []));
  const asFormerHost = formerHostWarnings(views ?? [], nodeId);
  for (const warning of [...dataWarnings(views ?? [], nodeId), ...asFormerHost])
    await printRemark(ctx, `Warning: ${warning}`);
  const agrees = async (question: string): Promise<boolean> => {
    if (yes || json || !ctx.canAsk || (await ctx.ask(`${question} [y/N] `))) return true;
    await ctx.stderr.write('Cancelled. No node was removed.\n');
    return false;
  };
  const held = views?.flatMap(({ name: service, stopped, singletons = [] }) =>
    singletons
      // One that was stopped by hand starts at the next boot.
      .filter((one) => one.nodeId === nodeId && (one.state === 'unknown' || (one.state === 'stopped' && !stopped)))
      .map(({ name }) => `${name} of ${service}`),
  );
  if (held?.length === 0) return asFormerHost.length === 0 || agrees(`Remove ${nodeId} anyway?`);
  const [singleton, it] = held?.length === 1 ? ['singleton', 'it'] : ['singletons', 'each'];
  const what = held === undefined ? 'singletons (the cluster did not list them)' : `the ${singleton} ${listText(held)}`;
  await ctx.stderr.write(
    `Warning: ${nodeId} may still run ${what}, and the removal starts ${it} on another host. ` +
      `${nodeId} must be off for good: if it still runs or boots again, ${it} runs twice.\n`,
  );
  return agrees(`Is ${nodeId} off for good?`);
}
