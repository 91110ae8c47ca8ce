/** `claudecluster store …` */
import { type Context, configFile, type GlobalOptions, jsonLine } from '../../client/context.ts';
import { formatBytes } from '../../client/duration.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../client/exit-codes.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';

export const register: Register = ({ program, ctx, run }) => {
  const store = program.command('store').description("reclaim disk space in the cluster's store");
  withGlobals(store.command('compact'))
    .description('compact a full or nearly full store, defragment one member at a time and allow writes again')
    .addHelpText('after', examples('claudecluster store compact    run as root on a voter'))
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(compact(ctx, optionsOf(self))));
};

async function compact(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { compactHere } = await import('../compose/compact-store.ts');
  const done = await compactHere(configFile(ctx, options, 'node'), ctx);
  if (options.json) await jsonLine(ctx, done);
  else {
    const lines = done.members.map(
      ({ nodeId, beforeBytes, afterBytes }) => `${nodeId}: ${formatBytes(beforeBytes)}, now ${formatBytes(afterBytes)}`,
    );
    if (done.disarmed) lines.push('The store accepts writes again.');
    await ctx.stdout.write(`${lines.join('\n')}\n`);
  }
  return exit.done;
}
