/** `claudecluster store …` */
import { type Context, configFile, type GlobalOptions, printResult } from '../../client/context.ts';
import { formatBytes } from '../../client/duration.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { type Register, withGlobals } from '../register.ts';

export const register: Register = (program) => {
  const store = program.command('store').description("reclaim disk space in the cluster's store");
  withGlobals(store.command('compact'))
    .description('compact a full or nearly full store, defragment one member at a time and allow writes again')
    .examples('claudecluster store compact    run as root on a voter')
    .runs(compact);
};

async function compact(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { compactHere } = await import('../compose/compact-store.ts');
  const file = configFile(ctx, options, 'node');
  await (await import('../host/clone.ts')).refuseOnClone(file, ctx);
  const done = await compactHere(file, ctx);
  const lines = done.members.map(
    ({ nodeId, beforeBytes, afterBytes }) => `${nodeId}: ${formatBytes(beforeBytes)}, now ${formatBytes(afterBytes)}`,
  );
  if (done.disarmed) lines.push('The store accepts writes again.');
  return printResult(ctx, options, done, `${lines.join('\n')}\n`);
}
