/** `claudecluster releases …`: lists and quarantines the cluster's releases, and signs and verifies local builds. */
import { readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { checkHashPrefix, isBuildHash, resolveHashPrefix } from '../../base/build-hash.ts';
import { createDisk, writeTextAtomic } from '../../base/files.ts';
import {
  type Context,
  type GlobalOptions,
  type InspectedRelease,
  jsonLine,
  wantsColor,
  withSession,
} from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../client/exit-codes.ts';
import { releasesTable } from '../../client/render/report.ts';
import { line, paintAll } from '../../client/render/text.ts';
import { ClusterError } from '../../errors.ts';
import { newestKeySet, publicKeyOf, signersOf } from '../../release/signed/keys.ts';
import {
  defaultDays,
  requireNotRevoked,
  requireSignature,
  signatureOf,
  signRelease,
  statementOf,
} from '../../release/signed/signature.ts';
import { type KeyOptions, readRing, readSigners, refuseOnClusterHost, withKeys } from '../key-files.ts';
import { examples, optionsOf, type Register, type Registration, withGlobals } from '../register.ts';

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
  describeUnquarantine(withGlobals(releases.command('unquarantine')), 'unquarantine').action(
    (hash: string, _: unknown, self) => run(quarantine(ctx, hash, false, optionsOf<QuarantineOptions>(self))),
  );
  registerSigning(releases, registration);
  // The former names below were released and keep working, hidden from the help (P11).
  registerSigning(
    program.command('release', { hidden: true }).description('sign and verify builds; see `releases`'),
    registration,
  );
  describeUnquarantine(withGlobals(releases.command('release', { hidden: true })), 'release').action(
    async (hash: string, _: unknown, self) => {
      await ctx.stderr.write('`releases release` is an alias of `releases unquarantine`\n');
      return run(quarantine(ctx, hash, false, optionsOf<QuarantineOptions>(self)));
    },
  );
};

function describeUnquarantine(command: Command, name: string): Command {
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
  checkHashPrefix(hash, 'HASH');
  return withSession(ctx, options, async (session) => {
    const rows = isBuildHash(hash) ? [] : await session.control.listReleases();
    const known = rows.map((row) => row.buildHash);
    const buildHash = resolveHashPrefix(hash, known, 'that the cluster knows');
    await session.control.setQuarantine(buildHash, on, ctx.user, options.why ?? '');
    if (options.json) await jsonLine(ctx, { buildHash, quarantined: on });
    else
      await ctx.stdout.write(
        paintAll([line(`${buildHash} ${on ? 'is quarantined' : 'is no longer quarantined'}`)], false),
      );
    return exit.done;
  });
}

interface SignOptions extends KeyOptions {
  serial?: string;
  days?: string;
}

/** Adds `sign` and `verify` to a command group. Both work on local files and need no cluster. */
export function registerSigning(release: Command, { ctx, run }: Registration): void {
  withKeys(release.command('sign'))
    .description('sign a local build, or add another signature; run outside the cluster')
    .argument('<DIR>', 'build directory; the signature goes into its version.json and does not change the build hash')
    .option(
      '--serial <number>',
      'start a new signature with this serial number, which must increase (default: Unix time)',
    )
    .option('--days <count>', `start a new signature that is valid for this many days (default: ${defaultDays})`)
    .addHelpText(
      'after',
      examples(
        'claudecluster releases sign dist --key ann.key --key bob.key',
        'claudecluster releases sign dist --key cid.key    add another signature',
      ),
    )
    .addHelpText('after', exitCodesHelp)
    .action((dir: string, _: unknown, self) => run(sign(ctx, dir, optionsOf<SignOptions>(self))));
  withKeys(release.command('verify'), false)
    .description('check that a node that trusts keys.json would accept a local build')
    .argument('<RELEASE>', 'build directory or archive')
    .addHelpText('after', examples('claudecluster releases verify dist --keys keys.json'))
    .addHelpText('after', exitCodesHelp)
    .action((path: string, _: unknown, self) => run(verify(ctx, path, optionsOf<KeyOptions>(self))));
}

const stampOf = ({ dir }: InspectedRelease): string => readFileSync(join(dir, 'version.json'), 'utf8');

async function sign(ctx: Context, given: string, options: SignOptions): Promise<ExitCode> {
  refuseOnClusterHost();
  const path = resolve(ctx.cwd, given);
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) {
    const next = 'sign the build directory, then create the archive with `npm run package -- --release DIR`';
    throw new ClusterError('usage', `${given} is not a directory`, {
      wanted: 'a build directory with version.json',
      next,
    });
  }
  const ring = readRing(ctx, options);
  const { keys } = newestKeySet(ring);
  const signers = readSigners(ctx, options);
  if (signers.length === 0) throw new ClusterError('usage', 'no signing key specified', { wanted: '--key FILE' });
  if (signers.some((one) => !keys.keys.some(({ key }) => key === publicKeyOf(one)))) {
    const seen = `version ${keys.version}: ${keys.keys.map(({ name }) => name).join(', ')}`;
    throw new ClusterError('usage', 'cannot sign with a key that is not in keys.json', {
      seen,
      next: 'claudecluster keys add NAME',
    });
  }
  const inspected = await ctx.inspectRelease(path);
  const hash = inspected.version.buildHash;
  const serial = options.serial === undefined ? undefined : parseCount(options.serial, '--serial', 0);
  const days = options.days === undefined ? undefined : parseCount(options.days, '--days');
  const nowMs = Date.parse(ctx.clock.wallIso());
  const stamp = signRelease({ stamp: stampOf(inspected), hash, ring, signers, nowMs, serial, days });
  writeTextAtomic(join(inspected.dir, 'version.json'), stamp, createDisk(), 0o444);
  const { good } = signersOf(signatureOf(stamp, hash), keys.keys);
  const missing = Math.max(0, keys.threshold - good.length);
  if (options.json) await jsonLine(ctx, { buildHash: hash, signedBy: good, missing });
  else {
    const more = missing === 0 ? '' : `; signatures still required: ${missing}`;
    await ctx.stdout.write(`${hash} is signed by ${good.join(', ')}${more}\n`);
  }
  return exit.done;
}

async function verify(ctx: Context, path: string, options: KeyOptions): Promise<ExitCode> {
  const { keys } = newestKeySet(readRing(ctx, options));
  const inspected = await ctx.inspectRelease(resolve(ctx.cwd, path));
  try {
    const stamp = stampOf(inspected);
    const hash = inspected.version.buildHash;
    requireNotRevoked(hash, keys);
    requireSignature({ stamp, hash, keys, nowMs: Date.parse(ctx.clock.wallIso()), serial: 0 });
    const signature = signatureOf(stamp, hash);
    const { serial, expires } = statementOf(signature, keys);
    const { good } = signersOf(signature, keys.keys);
    if (options.json) await jsonLine(ctx, { buildHash: hash, signedBy: good, serial, expires });
    else await ctx.stdout.write(`${hash} is signed by ${good.join(', ')}: serial ${serial}, valid until ${expires}\n`);
    return exit.done;
  } finally {
    await inspected.done();
  }
}
