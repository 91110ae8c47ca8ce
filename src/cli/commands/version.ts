/** `claudecluster version` */
import { type Context, type GlobalOptions, printResult } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { ownVersion } from '../../client/own-version.ts';
import { type Register, withGlobals } from '../register.ts';

export const register: Register = (program) => {
  withGlobals(program.command('version'))
    .description('print the version and build information')
    .examples('claudecluster version', 'claudecluster version --json')
    .runs(version, '');
};

async function version(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const own = await ownVersion(ctx.bundle);
  const text =
    own === null
      ? `claudecluster from source (${ctx.bundle})\n`
      : `claudecluster ${own.version}\n  build   ${own.buildHash}\n  commit  ${own.gitCommit}\n  built   ${own.builtAt}\n` +
        `  speaks  protocol ${own.protocol.min} to ${own.protocol.max}\n  needs   Node.js ${own.node}\n`;
  return printResult(ctx, options, own ?? { version: 'source', buildHash: null, gitCommit: null }, text);
}
