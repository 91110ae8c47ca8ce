/** The entry point of `claudecluster`. No other file exits the process. */

import { realpathSync } from 'node:fs';
import { cacheCompiledCode } from '../base/user-cache.ts';

async function main(): Promise<void> {
  // Users cannot fix what Node.js deprecates in our libraries.
  process.noDeprecation = true;
  // The cache serves only the code that is loaded afterwards.
  cacheCompiledCode(realpathSync(process.argv[1] ?? ''), process.env);
  const [{ runCli }, { systemContext }] = await Promise.all([
    import('./cli.ts'),
    import('./compose/system-context.ts'),
  ]);
  const ctx = systemContext(process, (code) => process.exit(code));
  const code = await runCli(process.argv.slice(2), ctx);
  // Flush the output before exiting.
  await ctx.stdout.write('');
  await ctx.stderr.write('');
  process.exit(code);
}

void main();
