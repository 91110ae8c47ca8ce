/** The entry point of `claudecluster`. No other file exits the process. */

import { cacheCompiledCode } from '../base/user-cache.ts';
import { runCli } from './cli.ts';
import { systemContext } from './compose/system-context.ts';

async function main(): Promise<void> {
  // Users cannot fix what Node.js deprecates in our libraries.
  process.noDeprecation = true;
  const ctx = systemContext(process, (code) => process.exit(code));
  cacheCompiledCode(ctx.bundle, ctx.env);
  const code = await runCli(process.argv.slice(2), ctx);
  // Flush the output before exiting.
  await ctx.stdout.write('');
  await ctx.stderr.write('');
  process.exit(code);
}

void main();
