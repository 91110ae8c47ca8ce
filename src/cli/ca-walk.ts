/**
 * Drives a CA rotation from the client, step by step. The cluster stores the progress
 * (daemon/certificates/authorities.ts).
 */

import type { ClusterStatus } from '../cluster/control/status.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { type Context, type GlobalOptions, withSession } from '../front/context.ts';
import type { Session } from '../front/session.ts';
import { type CaStep, caSteps, lateNodes } from '../members/ca-steps.ts';

export const caWords: Record<CaStep, string> = {
  trust: '1 of 3: adding the new CAs to every node',
  people: '1 of 3: done; the new CAs issue all certificates from now on',
  reissue: '2 of 3: reissuing node certificates from the new CAs',
  drop: '3 of 3: removing the old CAs from every node',
  done: 'no CA rotation is in progress',
};

/** How long to wait for a voter that restarts, in ms. */
const silentMs = 60_000;

/**
 * Reads the cluster status with retries, because the voter may be restarting for this rotation.
 * Throws ClusterError: 'unavailable' when no voter responds for a minute.
 */
export async function statusAmidChange(
  ctx: Context,
  options: GlobalOptions,
  signal: AbortSignal,
  say: (text: string) => Promise<void>,
): Promise<ClusterStatus> {
  const until = ctx.clock.nowMs() + silentMs;
  let told = false;
  for (;;) {
    try {
      return await withSession(ctx, options, ({ control }) => control.status());
    } catch (thrown) {
      const { code, message } = asClusterError(thrown);
      if (code !== 'unavailable' || signal.aborted || ctx.clock.nowMs() >= until) throw thrown;
      if (!told) await say(`${message}; the voter may be restarting, retrying for up to a minute`);
      told = true;
      await ctx.clock.sleep(1_000, signal);
    }
  }
}

/** Maximum number of consecutive refusals of one step. */
const refusalsMost = 15;

/**
 * Starts each step when all nodes have completed the previous one, and waits for the last. Returns the step reached.
 */
export async function walk(
  ctx: Context,
  file: string,
  steps: CaStep[],
  signal: AbortSignal,
  say: (text: string) => Promise<void>,
): Promise<CaStep> {
  let session = await ctx.connect(file);
  let told = '';
  let refusals = 0;
  try {
    for (;;) {
      const seen = await look(session);
      const { step, late } = seen;
      const text = late.length === 0 ? caWords[step] : `${caWords[step]}; waiting for: ${late.join(', ')}`;
      if (!seen.silent && text !== told) await say(text);
      told = seen.silent ? told : text;
      const next = steps.find((one) => caSteps.indexOf(one) > caSteps.indexOf(step));
      const isReady = late.length === 0 && !seen.silent;
      if (isReady && next === undefined) return step;
      // Check this before the next step: the operator may have interrupted the rotation to abort it.
      if (signal.aborted) {
        const again = `claudecluster ca rotate${steps.includes('people') ? '' : ' --continue'}`;
        throw new ClusterError('unavailable', 'interrupted before the CA rotation finished', {
          seen: told || 'no voter responds',
          next: `continue with: ${again}`,
        });
      }
      if (isReady && next !== undefined) {
        refusals = (await take(session, next, ctx.user, refusals >= refusalsMost)) ? 0 : refusals + 1;
      }
      await ctx.clock.sleep(1_000, signal);
      if (seen.silent) {
        await session.close();
        session = await ctx.connect(file);
      }
    }
  } finally {
    await session.close();
  }
}

/**
 * Returns false when the step must be retried: voters learn of a heartbeat at different times. Throws permanent errors.
 */
async function take({ control }: Session, step: CaStep, by: string, isLast = false): Promise<boolean> {
  try {
    await control.changeMembers({ do: 'change-cas', step }, by);
    return true;
  } catch (thrown) {
    if (isLast || !['unavailable', 'refused', 'conflict'].includes(asClusterError(thrown).code)) throw thrown;
    return false;
  }
}

/** `silent` means that the voter does not respond, as during its restart. */
async function look({ control }: Session): Promise<{ step: CaStep; late: string[]; silent: boolean }> {
  try {
    const now = await control.status();
    return { step: now.cas?.step ?? 'done', late: lateNodes(now.nodes, now.cas), silent: false };
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'unavailable') throw thrown;
    return { step: 'trust', late: [''], silent: true };
  }
}
