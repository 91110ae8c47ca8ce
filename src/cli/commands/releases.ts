/** `claudecluster releases …`: lists and quarantines the cluster's releases, and signs and verifies local builds. */
import { readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { checkHashPrefix, isBuildHash, resolveHashPrefix } from '../../base/build-hash.ts';
import { createDisk, writeTextAtomic } from '../../base/files.ts';
import {
  type Context,
  type GlobalOptions,
  type InspectedRelease,
  printResult,
  withSession,
} from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { releasesTable } from '../../client/render/report.ts';
import { line } from '../../client/render/text.ts';
import { ClusterError } from '../../errors.ts';
import { newestKeySet, signersOf } from '../../release/signed/keys.ts';
import { defaultDays, publicKeyOf, signRelease } from '../../release/signed/sign.ts';
import { requireNotRevoked, requireSignature, signatureOf, statementOf } from '../../release/signed/signature.ts';
import { type KeyOptions, readRing, readSigners, refuseOnClusterHost, withKeys } from '../key-files.ts';
import type { CliCommand } from '../register.ts';
import { type Register, withGlobals } from '../register.ts';

interface QuarantineOptions extends GlobalOptions {
  why?: string;
}

export const register: Register = (program) => {
  const releases = program
    .command('releases')
    .description("manage claudecluster's own releases (for a service: `deployments`)");
  withGlobals(releases.command('list'))
    .description('list all releases, the nodes that have or run them, and their quarantine status')
    .examples('claudecluster releases list', 'claudecluster releases list --json')
    .runs(list, '');
  withGlobals(releases.command('quarantine'))
    .description('prevent a release from being activated on any node')
    .argument('<HASH>', 'build hash (8 digits are enough if the cluster knows the release)')
    .option('--why <text>', 'reason to record (default: none)')
    .examples("claudecluster releases quarantine 1f3c5e7a90 --why 'leaks memory'")
    .runs((ctx, hash: string, options: QuarantineOptions) => quarantine(ctx, hash, true, options));
  withGlobals(releases.command('unquarantine'))
    .description('allow a quarantined release to run again')
    .argument('<HASH>', 'build hash (8 digits are enough if the cluster knows the release)')
    .option('--why <text>', 'reason to record (default: none)')
    .examples("claudecluster releases unquarantine 1f3c5e7a90 --why 'failed because of a full disk'")
    .runs((ctx, hash: string, options: QuarantineOptions) => quarantine(ctx, hash, false, options));
  registerSigning(releases);
};

export async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async (session) => {
    const rows = await session.control.listReleases();
    return printResult(ctx, options, rows, releasesTable(rows));
  });
}

async function quarantine(ctx: Context, hash: string, on: boolean, options: QuarantineOptions): Promise<ExitCode> {
  checkHashPrefix(hash, 'HASH');
  return withSession(ctx, options, async (session) => {
    const rows = isBuildHash(hash) ? [] : await session.control.listReleases();
    const known = rows.map((row) => row.buildHash);
    const buildHash = resolveHashPrefix(hash, known, 'that the cluster knows');
    await session.control.setQuarantine(buildHash, on, ctx.user, options.why ?? '');
    return printResult(ctx, options, { buildHash, quarantined: on }, [
      line(`${buildHash} ${on ? 'is quarantined' : 'is no longer quarantined'}`),
    ]);
  });
}

interface SignOptions extends KeyOptions {
  serial?: string;
  days?: string;
}

/** Adds `sign` and `verify` to a command group. Both work on local files and need no cluster. */
export function registerSigning(release: CliCommand): void {
  withKeys(release.command('sign'))
    .description('sign a local build, or add another signature; run outside the cluster')
    .argument('<DIR>', 'build directory; the signature goes into its version.json and does not change the build hash')
    .option(
      '--serial <number>',
      'start a new signature with this serial number, which must increase (default: Unix time)',
    )
    .option('--days <count>', `start a new signature that is valid for this many days (default: ${defaultDays})`)
    .examples(
      'claudecluster releases sign dist --key ann.key --key bob.key',
      'claudecluster releases sign dist --key cid.key    add another signature',
    )
    .runs(sign);
  withKeys(release.command('verify'), false)
    .description('check that a node that trusts keys.json would accept a local build')
    .argument('<RELEASE>', 'build directory or archive')
    .examples('claudecluster releases verify dist --keys keys.json')
    .runs(verify);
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
  const more = missing === 0 ? '' : `; signatures still required: ${missing}`;
  const text = `${hash} is signed by ${good.join(', ')}${more}\n`;
  return printResult(ctx, options, { buildHash: hash, signedBy: good, missing }, text);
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
    return await printResult(
      ctx,
      options,
      { buildHash: hash, signedBy: good, serial, expires },
      `${hash} is signed by ${good.join(', ')}: serial ${serial}, valid until ${expires}\n`,
    );
  } finally {
    await inspected.done();
  }
}
