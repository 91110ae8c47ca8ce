/**
 * The hidden `claudecluster complete`, which the completion scripts call. It reads the words before the cursor from
 * standard input, each followed by NUL, because they may include a secret. It prints one name per line, and no error.
 */
import { join } from 'node:path';
import type { Command } from 'commander';
import { chooseConfig } from '../../client/choose-cluster.ts';
import type { Context } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { readNames, refreshNames } from './name-cache.ts';
import { type NamePosition, namePositionAfter } from './name-position.ts';

/**
 * Returns `exit.usage` if no name fits at the cursor, so that the shell offers options and files.
 * @param programFor loads the commands that these words need
 */
export async function complete(
  ctx: Context,
  [mode]: string[],
  programFor: (words: string[]) => Promise<Command>,
): Promise<ExitCode> {
  if (mode === 'refresh') {
    await refreshNames(ctx);
    return exit.done;
  }
  const typed = (await ctx.readInput('')).toString().split('\0').slice(0, -1);
  // bash splits `--node=n1` into three words, and keeps the user's quotes.
  const words = typed.filter((word) => word !== '=').map((word) => word.replace(/^(["'])(.*)\1$/s, '$2'));
  const position = namePositionAfter(await programFor(words), words);
  if (position === null) return exit.usage;
  const names = await namesAt(ctx, position).catch(() => []);
  await ctx.stdout.write(names.map((name) => `${name}\n`).join(''));
  return exit.done;
}

/** Asks the cluster that the command would use. */
async function namesAt(ctx: Context, { kind, options, firstArgument, isBaseName }: NamePosition): Promise<string[]> {
  const { config, cluster, manifest, env } = options;
  const chosen = {
    ...(config !== undefined && {
      config: config.startsWith('~/') ? join(ctx.env.HOME ?? '', config.slice(2)) : config,
    }),
    ...(cluster !== undefined && { cluster }),
  };
  const silent = { ...ctx, stderr: { ...ctx.stderr, write: async () => undefined } };
  const file = await chooseConfig(silent, chosen, { manifest, env, service: firstArgument });
  const names = (await readNames(ctx, file))[kind];
  if (!isBaseName || env === undefined) return names;
  return names.filter((name) => name.endsWith(`-${env}`)).map((name) => name.slice(0, -`-${env}`.length));
}
