/** `claudecluster releases sign|verify`: signs a local build and verifies its signature, without a cluster. */
import { readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { createDisk, writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { type Context, type InspectedRelease, jsonLine } from '../../front/context.ts';
import { parseCount } from '../../front/duration.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../front/exit-codes.ts';
import { publicHalf, signersOf } from '../../release/signed/envelope.ts';
import { newestOf } from '../../release/signed/ring.ts';
import { defaultDays, signRelease } from '../../release/signed/sign.ts';
import { needNotRevoked, needSignature, signatureOf, statementOf } from '../../release/signed/signature.ts';
import { type KeyOptions, needOffline, readRing, readSigners } from '../key-files.ts';
import { examples, optionsOf, type Registration } from '../register.ts';
import { withKeys } from '../with-keys.ts';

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
  needOffline();
  const path = resolve(ctx.cwd, given);
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) {
    const next = 'sign the build directory, then create the archive with `npm run package -- --release DIR`';
    throw new ClusterError('usage', `${given} is not a directory`, {
      wanted: 'a build directory with version.json',
      next,
    });
  }
  const ring = readRing(ctx, options);
  const { keys } = newestOf(ring);
  const signers = readSigners(ctx, options);
  if (signers.length === 0) throw new ClusterError('usage', 'no signing key specified', { wanted: '--key FILE' });
  if (signers.some((one) => !keys.keys.some(({ key }) => key === publicHalf(one)))) {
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
  const { keys } = newestOf(readRing(ctx, options));
  const inspected = await ctx.inspectRelease(resolve(ctx.cwd, path));
  try {
    const stamp = stampOf(inspected);
    const hash = inspected.version.buildHash;
    needNotRevoked(hash, keys);
    needSignature({ stamp, hash, keys, nowMs: Date.parse(ctx.clock.wallIso()), serial: 0 });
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
