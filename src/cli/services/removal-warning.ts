/** Warns before the removal of a node leaves data behind, or moves singletons that the host may still run. */

import type { Context, GlobalOptions } from '../../client/context.ts';
import { listText } from '../../client/services/words.ts';
import type { Session } from '../../client/session.ts';
import { asClusterError, isTransient } from '../../errors.ts';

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
  const withData = (views ?? []).filter(({ data }) => data?.hosts.includes(nodeId)).map(({ name }) => name);
  if (withData.length > 0)
    await ctx.stderr.write(
      `Warning: ${nodeId} has data of ${listText(withData)}, which is not copied to another host.\n`,
    );
  const held = views?.flatMap(({ name: service, stopped, singletons = [] }) =>
    singletons
      // One that was stopped by hand starts at the next boot.
      .filter((one) => one.nodeId === nodeId && (one.state === 'unknown' || (one.state === 'stopped' && !stopped)))
      .map(({ name }) => `${name} of ${service}`),
  );
  if (held?.length === 0) return true;
  const [singleton, it] = held?.length === 1 ? ['singleton', 'it'] : ['singletons', 'each'];
  const what = held === undefined ? 'singletons (the cluster did not list them)' : `the ${singleton} ${listText(held)}`;
  await ctx.stderr.write(
    `Warning: ${nodeId} may still run ${what}, and the removal starts ${it} on another host. ` +
      `${nodeId} must be off for good: if it still runs or boots again, ${it} runs twice.\n`,
  );
  if (yes || json || !ctx.canAsk || (await ctx.ask(`Is ${nodeId} off for good? [y/N] `))) return true;
  await ctx.stderr.write('Cancelled. No node was removed.\n');
  return false;
}
