/** `claudecluster self-test` */

import { type Context, type GlobalOptions, jsonLine, printResult } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { errorLines } from '../../client/render/error.ts';
import { paintAll } from '../../client/render/text.ts';
import { asClusterError } from '../../errors.ts';
import { ownCompileCache } from '../../release/compile-cache.ts';
import { selfTest } from '../compose/self-test.ts';
import { type Register, withGlobals } from '../register.ts';

export const register: Register = (program) => {
  withGlobals(program.command('self-test'))
    .description('check that this build loads on this host')
    .examples('node releases/HASH/index.js self-test', 'claudecluster self-test --json')
    .runs(
      runSelfTest,
      '\nEvery release must pass this test before activation.\nExit codes: 0 passed · otherwise failed, with the reason on stderr',
    );
};

/** Returns 1 for every kind of failure: the caller only needs to know whether the build may be activated. */
async function runSelfTest(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  try {
    const worked = await selfTest(ctx.bundle, process.versions.node);
    const cache = ownCompileCache();
    if (cache === undefined) return await printResult(ctx, options, { ok: true, worked }, `ok: ${worked.join(', ')}\n`);
    await ctx.stdout.write(cache);
    return exit.done;
  } catch (thrown) {
    const error = asClusterError(thrown, 'self-test-failed');
    if (options.json) await jsonLine(ctx, { error });
    else await ctx.stderr.write(paintAll(errorLines(error), false));
    return exit.unexpected;
  }
}
