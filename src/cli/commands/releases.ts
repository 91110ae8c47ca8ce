/** `claudecluster releases …` */
import type { Command } from 'commander';
import { checkHashBeginning, isBuildHash, wholeHash } from '../../base/build-hash.ts';
import { type Context, type GlobalOptions, jsonLine, wantsColor, withSession } from '../../front/context.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../front/exit-codes.ts';
import { releasesTable } from '../../front/render/report.ts';
import { line, paintAll } from '../../front/render/text.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';
import { registerSigning } from './release.ts';

interface QuarantineOptions extends GlobalOptions {
  why?: string;
}

export const register: Register = (registration) => {
  const { program, ctx, run } = registration;
  const releases = program.command('releases').description('list, quarantine and sign releases');
  withGlobals(releases.command('list'))
    .description('list all releases, the nodes that have or run them, and their quarantine status')
    .addHelpText('after', examples('claudecluster releases list', 'claudecluster releases list --json'))
    .action((_, self) => run(list(ctx, optionsOf(self))));
  withGlobals(releases.command('quarantine'))
    .description('prevent a release from being activated on any node')
    .argument('<HASH>', 'build hash (8 digits are enough if the cluster knows the release)')
    .option('--why <text>', 'reason to record (default: none)')
    .addHelpText('after', examples("claudecluster releases quarantine 1f3c5e7a90 --why 'leaks memory'"))
    .addHelpText('after', exitCodesHelp)
    .action((hash: string, _: unknown, self) => run(quarantine(ctx, hash, true, optionsOf<QuarantineOptions>(self))));
  lifting(withGlobals(releases.command('unquarantine')), 'unquarantine').action((hash: string, _: unknown, self) =>
    run(quarantine(ctx, hash, false, optionsOf<QuarantineOptions>(self))),
  );
  registerSigning(releases, registration);
  // The former names below were released and keep working, hidden from the help (P11).
  registerSigning(
    program.command('release', { hidden: true }).description('sign and verify builds; see `releases`'),
    registration,
  );
  lifting(withGlobals(releases.command('release', { hidden: true })), 'release').action(
    async (hash: string, _: unknown, self) => {
      await ctx.stderr.write('`releases release` is an alias of `releases unquarantine`\n');
      return run(quarantine(ctx, hash, false, optionsOf<QuarantineOptions>(self)));
    },
  );
};

function lifting(command: Command, name: string): Command {
  return command
    .description('allow a quarantined release to run again')
    .argument('<HASH>', 'build hash (8 digits are enough if the cluster knows the release)')
    .option('--why <text>', 'reason to record (default: none)')
    .addHelpText('after', examples(`claudecluster releases ${name} 1f3c5e7a90 --why 'failed because of a full disk'`))
    .addHelpText('after', exitCodesHelp);
}

export async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async (session) => {
    const rows = await session.control.listReleases();
    if (options.json) await jsonLine(ctx, rows);
    else await ctx.stdout.write(paintAll(releasesTable(rows), wantsColor(ctx)));
    return exit.done;
  });
}

export async function quarantine(
  ctx: Context,
  hash: string,
  on: boolean,
  options: QuarantineOptions,
): Promise<ExitCode> {
  checkHashBeginning(hash, 'HASH');
  return withSession(ctx, options, async (session) => {
    const rows = isBuildHash(hash) ? [] : await session.control.listReleases();
    const known = rows.map((row) => row.buildHash);
    const buildHash = wholeHash(hash, known, 'that the cluster knows');
    await session.control.setQuarantine(buildHash, on, ctx.user, options.why ?? '');
    if (options.json) await jsonLine(ctx, { buildHash, quarantined: on });
    else
      await ctx.stdout.write(
        paintAll([line(`${buildHash} ${on ? 'is quarantined' : 'is no longer quarantined'}`)], false),
      );
    return exit.done;
  });
}
