/** An update or a deployment needs confirmation, either at the prompt or by a flag (design/rollouts.md). */
import { checkHashPrefix } from '../base/build-hash.ts';
import { shellWord } from '../base/shell.ts';
import type { Context, GlobalOptions } from '../client/context.ts';
import { ClusterError } from '../errors.ts';

export interface ConsentOptions extends GlobalOptions {
  dryRun?: boolean;
  yes?: boolean;
  plan?: string;
}

export function isConfirmed({ yes, plan }: ConsentOptions): boolean {
  return yes === true || plan !== undefined;
}

/**
 * Throws ClusterError 'usage', before anything is pushed, if no flag confirms the change and no prompt is possible.
 * @param words the command and its arguments, for the advice
 */
export function checkConsent(
  ctx: Context,
  options: ConsentOptions,
  change: string,
  words: (string | undefined)[],
): void {
  if (options.plan !== undefined) checkHashPrefix(options.plan, '--plan');
  if (options.dryRun || isConfirmed(options) || (ctx.canAsk && !options.json)) return;
  const cluster = options.cluster === undefined ? [] : ['--cluster', options.cluster];
  const command = [...words, ...cluster].flatMap((word) => (word === undefined ? [] : shellWord(word))).join(' ');
  throw new ClusterError('usage', `cannot ask for confirmation of the ${change}`, {
    seen: options.json ? '--json disables the prompt' : 'no terminal on standard input and output',
    wanted: '--yes to accept any plan, or --plan HASH to accept only that plan',
    next: `claudecluster ${command} --dry-run shows the plan and its hash`,
  });
}
