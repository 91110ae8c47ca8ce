/**
 * `claudecluster ca …`: rotates the CAs of a running cluster, for example after a voter was compromised
 * (docs/adr/0038).
 */

import { errno } from '../../base/files.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { ClusterError } from '../../errors.ts';
import { type Context, configFile, deliver, type GlobalOptions, jsonLine, withSession } from '../../front/context.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../front/exit-codes.ts';
import { type CaStep, goesOnWith, lateNodes } from '../../members/ca-steps.ts';
import { caWords, statusAmidChange, walk } from '../ca-walk.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';

interface RotateOptions extends GlobalOptions {
  abort?: boolean;
  continue?: boolean;
  rootKey?: string;
}

export const register: Register = ({ program, ctx, run }) => {
  const ca = program.command('ca').description('inspect and rotate the certificate authorities (CAs)');
  withGlobals(ca.command('status'))
    .description('show the progress of a CA rotation and the nodes that it waits for')
    .addHelpText('after', examples('claudecluster ca status', 'claudecluster ca status --json'))
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(status(ctx, optionsOf(self))));
  withGlobals(ca.command('rotate'))
    .description('replace all CAs, for example after a voter was compromised; each voter restarts twice, one at a time')
    .option(
      '--continue',
      'after all users have renewed their certificates: reissue the node certificates and remove the old CAs (default: stop before this step)',
    )
    .option('--abort', 'cancel the rotation; possible until the new CAs issue certificates (default: proceed)')
    .option('--root-key <file>', 'file for the encrypted key of the new root CA (default: ./ca-root.key)')
    .addHelpText(
      'after',
      examples('claudecluster ca rotate', 'claudecluster ca rotate --continue', 'claudecluster ca rotate --abort'),
    )
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(rotate(ctx, optionsOf<RotateOptions>(self))));
};

/** The steps that users must take between `ca rotate` and `ca rotate --continue`. */
const newFiles = [
  'The old CAs are still trusted. Renew all user certificates before you continue:',
  '  as root on each other host:       claudecluster operator renew',
  '  for each client configuration:    claudecluster operator renew --config FILE, or operator create',
  'Then: claudecluster ca rotate --continue',
].join('\n');

const hasNewCas = [
  'The cluster has new CAs. Its nodes no longer accept certificates from the old CAs.',
  'Other client configurations still trust the old CAs. If a key was stolen, renew each of them again:',
  '  claudecluster operator renew',
].join('\n');

async function status(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async ({ control }) => {
    const now = await control.status();
    const [step, waitsFor] = [now.cas?.step ?? 'done', lateNodes(now.nodes, now.cas)];
    if (options.json) await jsonLine(ctx, { step, waitsFor });
    else {
      const rest = waitsFor.length === 0 ? '' : `; waiting for: ${waitsFor.join(', ')}`;
      const next = step === 'people' ? newFiles : `next    ${goesOnWith(step)}`;
      await ctx.stdout.write(`${caWords[step]}${rest}\n${step === 'done' ? '' : `${next}\n`}`);
    }
    return exit.done;
  });
}

/** Resumes at the current step, so an interrupted command can be run again. */
async function rotate(ctx: Context, options: RotateOptions): Promise<ExitCode> {
  if (options.abort && options.continue) throw new ClusterError('usage', 'either --continue or --abort, not both');
  if (options.continue && options.rootKey !== undefined) {
    throw new ClusterError(
      'usage',
      '--root-key cannot be used with --continue: `ca rotate` has already created the root CA',
    );
  }
  const file = configFile(ctx, options);
  const signal = ctx.interrupts();
  const say = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const now = await statusAmidChange(ctx, options, signal, say);
  const step = now.cas?.step ?? 'done';
  const renewOwn = async (): Promise<void> => {
    const { renewOperator } = await import('../host/renew-operator.ts');
    const { name } = await renewOperator(ctx, file);
    await say(`${name} has a new certificate`);
  };
  if (options.abort === true) return callOff(ctx, options, step);
  if (options.continue !== true) {
    if (step === 'done') await begin(ctx, file, now, options);
    else if (step !== 'trust' && step !== 'people') {
      throw new ClusterError('refused', 'the first part of the CA rotation is already complete', {
        seen: caWords[step],
        next: goesOnWith(step),
      });
    }
    if ((await walk(ctx, file, ['people'], signal, say)) === 'done') {
      throw new ClusterError('refused', 'another operator aborted the CA rotation', {
        next: 'claudecluster ca rotate',
      });
    }
    await renewOwn();
    if (options.json) await jsonLine(ctx, { step: 'people' });
    else await ctx.stdout.write(`${newFiles}\n`);
    return exit.done;
  }
  if (step === 'trust' || now.cas === undefined) {
    throw new ClusterError('refused', 'no CA rotation is ready to continue', {
      seen: caWords[step],
      next: goesOnWith('trust'),
    });
  }
  if (step === 'done') return ended(ctx, options);
  // Renew our own certificate first: two steps from here the voters reject the old one.
  if (step !== 'drop') await renewOwn();
  await walk(ctx, file, ['reissue', 'drop', 'done'], signal, say);
  // Renew again to remove the old CAs from this file. It had to trust them while the nodes had old certificates.
  await renewOwn();
  if (options.json) await jsonLine(ctx, { step: 'done' });
  else await ctx.stdout.write(`${hasNewCas}\n`);
  return exit.done;
}

/** An operator who repeats a command that was interrupted at the very end must not be told to start a new rotation. */
async function ended(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  if (options.json) await jsonLine(ctx, { step: 'done' });
  else await ctx.stdout.write('Nothing to do: no CA rotation is in progress.\n');
  return exit.done;
}

/** Only the first step can be aborted. After it, a user's only certificate may come from the new CAs. */
async function callOff(ctx: Context, options: RotateOptions, step: CaStep): Promise<ExitCode> {
  if (step === 'done') return ended(ctx, options);
  if (step !== 'trust') {
    throw new ClusterError('refused', 'it is too late to abort the CA rotation', {
      seen: caWords[step],
      next: goesOnWith(step),
    });
  }
  await withSession(ctx, options, ({ control }) => control.changeMembers({ do: 'change-cas', step: 'done' }, ctx.user));
  const lines = [
    'The CAs are unchanged. Voters that restarted for the rotation restart again, one at a time.',
    `Delete the new root key (${options.rootKey ?? 'ca-root.key'}): it is no longer needed.`,
  ];
  if (options.json) await jsonLine(ctx, { step: 'done' });
  else await ctx.stdout.write(`${lines.join('\n')}\n`);
  return exit.done;
}

/** Creates the CAs on the client, so the root key never has to be on a cluster host. */
async function begin(ctx: Context, file: string, { cluster }: ClusterStatus, options: RotateOptions): Promise<void> {
  const [
    { createAuthorities, issuingKeysOf },
    { seal },
    { loadClientConfig },
    { loadTls },
    { caThatCertified },
    { rmSync, writeFileSync },
    { resolve },
  ] = await Promise.all([
    import('../host/found.ts'),
    import('../../base/sealed.ts'),
    import('../../daemon/config.ts'),
    import('../../grpc/tls.ts'),
    import('../../grpc/trust.ts'),
    import('node:fs'),
    import('node:path'),
  ]);
  // Encrypt for the CA that issued our certificate. Only the voters have its key.
  const { ca, cert } = loadTls(loadClientConfig(file).tls);
  const sealFor = caThatCertified(String(cert), String(ca));
  const made = await createAuthorities(cluster.id);
  const rootKey = resolve(ctx.cwd, options.rootKey ?? 'ca-root.key');
  try {
    writeFileSync(rootKey, made.sealedRoot, { mode: 0o600, flag: 'wx' });
  } catch (cause) {
    if (errno(cause) !== 'EEXIST') rmSync(rootKey, { force: true });
    const next =
      'choose another file with --root-key, or delete this one if it is left from a rotation that never started';
    throw new ClusterError('usage', `cannot create ${rootKey}`, { seen: errno(cause), next }, cause);
  }
  // Print the recovery key before the request, so that a lost response cannot lose the key.
  const keys = `The new root key is in ${rootKey}. This recovery key decrypts it. Store both outside the cluster:\n  ${made.recoveryKey}\n`;
  await deliver(ctx.stderr, keys, {
    what: 'the recovery key of the new root CA',
    undone: 'the CAs are unchanged',
    undo: async () => rmSync(rootKey),
    next: () => `delete ${rootKey}: it is not needed`,
  });
  const issuing = seal(JSON.stringify(issuingKeysOf(made)), sealFor);
  await withSession(ctx, options, ({ control }) =>
    control.changeMembers({ do: 'change-cas', step: 'trust', trust: made.trust, issuing }, ctx.user),
  );
}
