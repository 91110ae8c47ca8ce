/**
 * `claudecluster ca …`: rotates the CAs of a running cluster, for example after a voter was compromised
 * (design/access.md). The client drives the rotation step by step. The cluster stores the progress
 * (daemon/certificates/ca-rotation.ts).
 */
import { rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { errno } from '../../base/files.ts';
import {
  type Context,
  clientConfigFile,
  deliver,
  type GlobalOptions,
  printResult,
  withSession,
} from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import type { Session } from '../../client/session.ts';
import type { ClusterStatus } from '../../cluster/control/status.ts';
import { type CaStep, caSteps, continueRotationCommand, lateNodes } from '../../cluster/members/ca-steps.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface RotateOptions extends GlobalOptions {
  abort?: boolean;
  continue?: boolean;
  rootKey?: string;
}

export const register: Register = (program) => {
  const ca = program.command('ca').description('inspect and rotate the certificate authorities (CAs)');
  withGlobals(ca.command('status'))
    .description('show the progress of a CA rotation and the nodes that it waits for')
    .examples('claudecluster ca status', 'claudecluster ca status --json')
    .runs(status);
  withGlobals(ca.command('rotate'))
    .description('replace all CAs, for example after a voter was compromised; each voter restarts twice, one at a time')
    .option(
      '--continue',
      'after all users have renewed their certificates: reissue the node certificates and remove the old CAs (default: stop before this step)',
    )
    .option('--abort', 'cancel the rotation; possible until the new CAs issue certificates (default: proceed)')
    .option('--root-key <file>', 'file for the encrypted key of the new root CA (default: ./ca-root.key)')
    .examples('claudecluster ca rotate', 'claudecluster ca rotate --continue', 'claudecluster ca rotate --abort')
    .runs(rotate);
};

/** The steps that users must take between `ca rotate` and `ca rotate --continue`. */
const renewInstructions = [
  'The old CAs are still trusted. Renew all user certificates before you continue:',
  '  as root on each other host:       claudecluster operator renew',
  '  for each client configuration:    claudecluster operator renew --config FILE, or operator create',
  'Then: claudecluster ca rotate --continue',
].join('\n');

const rotationCompleteText = [
  'The cluster has new CAs. Its nodes no longer accept certificates from the old CAs.',
  'Other client configurations still trust the old CAs. If a key was stolen, renew each of them again:',
  '  claudecluster operator renew',
].join('\n');

async function status(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return withSession(ctx, options, async ({ control }) => {
    const now = await control.status();
    const [step, waitsFor] = [now.cas?.step ?? 'done', lateNodes(now.nodes, now.cas)];
    const rest = waitsFor.length === 0 ? '' : `; waiting for: ${waitsFor.join(', ')}`;
    const next = step === 'people' ? renewInstructions : `next    ${continueRotationCommand(step)}`;
    const text = `${caStepDescriptions[step]}${rest}\n${step === 'done' ? '' : `${next}\n`}`;
    return printResult(ctx, options, { step, waitsFor }, text);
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
  const file = await clientConfigFile(ctx, options);
  const signal = ctx.interrupts();
  const report = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const patiently = <T>(call: () => Promise<T>): Promise<T> => whileVoterRestarts(ctx, signal, report, call);
  const now = await patiently(() => withSession(ctx, options, ({ control }) => control.status()));
  const step = now.cas?.step ?? 'done';
  const renewOwn = async (): Promise<void> => {
    const { renewOperator } = await import('../host/renew-operator.ts');
    const { name } = await patiently(() => renewOperator(ctx, file));
    await report(`${name} has a new certificate`);
  };
  if (options.abort === true) return abortRotation(ctx, options, step);
  if (options.continue !== true) {
    if (step === 'done') await startRotation(ctx, file, now, options);
    else if (step !== 'trust' && step !== 'people') {
      throw new ClusterError('refused', 'the first part of the CA rotation is already complete', {
        seen: caStepDescriptions[step],
        next: continueRotationCommand(step),
      });
    }
    if ((await runRotationSteps(ctx, file, ['people'], signal, report)) === 'done') {
      throw new ClusterError('refused', 'another operator aborted the CA rotation', {
        next: 'claudecluster ca rotate',
      });
    }
    await renewOwn();
    return printResult(ctx, options, { step: 'people' }, `${renewInstructions}\n`);
  }
  if (step === 'trust' || now.cas === undefined) {
    throw new ClusterError('refused', 'no CA rotation is ready to continue', {
      seen: caStepDescriptions[step],
      next: continueRotationCommand('trust'),
    });
  }
  if (step === 'done') return reportNoRotation(ctx, options);
  // Renew our own certificate first: two steps from here the voters reject the old one.
  if (step !== 'drop') await renewOwn();
  await runRotationSteps(ctx, file, ['reissue', 'drop', 'done'], signal, report);
  // Renew again to remove the old CAs from this file. It had to trust them while the nodes had old certificates.
  await renewOwn();
  return printResult(ctx, options, { step: 'done' }, `${rotationCompleteText}\n`);
}

/** An operator who repeats a command that was interrupted at the very end must not be told to start a new rotation. */
async function reportNoRotation(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  return printResult(ctx, options, { step: 'done' }, 'Nothing to do: no CA rotation is in progress.\n');
}

/** Only the first step can be aborted. After it, a user's only certificate may come from the new CAs. */
async function abortRotation(ctx: Context, options: RotateOptions, step: CaStep): Promise<ExitCode> {
  if (step === 'done') return reportNoRotation(ctx, options);
  if (step !== 'trust') {
    throw new ClusterError('refused', 'it is too late to abort the CA rotation', {
      seen: caStepDescriptions[step],
      next: continueRotationCommand(step),
    });
  }
  await withSession(ctx, options, ({ control }) => control.changeMembers({ do: 'change-cas', step: 'done' }, ctx.user));
  const lines = [
    'The CAs are unchanged. Voters that restarted for the rotation restart again, one at a time.',
    `Delete the new root key (${options.rootKey ?? 'ca-root.key'}): it is no longer needed.`,
  ];
  return printResult(ctx, options, { step: 'done' }, `${lines.join('\n')}\n`);
}

/** Creates the CAs on the client, so the root key never has to be on a cluster host. */
async function startRotation(
  ctx: Context,
  file: string,
  { cluster }: ClusterStatus,
  options: RotateOptions,
): Promise<void> {
  const [{ createAuthorities, issuingKeysOf }, { seal }, { loadClientConfig }, { loadTls }, { findIssuingCa }] =
    await Promise.all([
      import('../host/new-cluster.ts'),
      import('../../base/sealed.ts'),
      import('../../config/client.ts'),
      import('../../api/tls.ts'),
      import('../../api/trust.ts'),
    ]);
  // Encrypt for the CA that issued our certificate. Only the voters have its key.
  const { ca, cert } = loadTls(loadClientConfig(file).tls);
  const sealFor = findIssuingCa(String(cert), String(ca));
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

export const caStepDescriptions: Record<CaStep, string> = {
  trust: '1 of 3: adding the new CAs to every node',
  people: '1 of 3: done; the new CAs issue all certificates from now on',
  reissue: '2 of 3: reissuing node certificates from the new CAs',
  drop: '3 of 3: removing the old CAs from every node',
  done: 'no CA rotation is in progress',
};

/** How long to wait for a voter that restarts, in ms. */
const voterRestartMs = 60_000;

/**
 * Repeats a call, because the voter may be restarting for this rotation.
 * Throws ClusterError: 'unavailable' when no voter responds for a minute.
 */
async function whileVoterRestarts<T>(
  ctx: Context,
  signal: AbortSignal,
  report: (text: string) => Promise<void>,
  call: () => Promise<T>,
): Promise<T> {
  const until = ctx.clock.nowMs() + voterRestartMs;
  let reported = false;
  for (;;) {
    try {
      return await call();
    } catch (thrown) {
      const { code, message } = asClusterError(thrown);
      if (code !== 'unavailable' || signal.aborted || ctx.clock.nowMs() >= until) throw thrown;
      if (!reported) await report(`${message}; the voter may be restarting, retrying for up to a minute`);
      reported = true;
      await ctx.clock.sleep(1_000, signal);
    }
  }
}

/** Maximum number of consecutive refusals of one step. */
const maxRefusals = 15;

/**
 * Starts each step when all nodes have completed the previous one, and waits for the last. Returns the step reached.
 */
export async function runRotationSteps(
  ctx: Context,
  file: string,
  steps: CaStep[],
  signal: AbortSignal,
  report: (text: string) => Promise<void>,
): Promise<CaStep> {
  let session = await ctx.connect(file);
  let reported = '';
  let refusals = 0;
  try {
    for (;;) {
      const seen = await pollRotation(session);
      const { step, late } = seen;
      const text =
        late.length === 0 ? caStepDescriptions[step] : `${caStepDescriptions[step]}; waiting for: ${late.join(', ')}`;
      if (!seen.silent && text !== reported) await report(text);
      reported = seen.silent ? reported : text;
      const next = steps.find((one) => caSteps.indexOf(one) > caSteps.indexOf(step));
      const isReady = late.length === 0 && !seen.silent;
      if (isReady && next === undefined) return step;
      // Check this before the next step: the operator may have interrupted the rotation to abort it.
      if (signal.aborted) {
        const again = `claudecluster ca rotate${steps.includes('people') ? '' : ' --continue'}`;
        throw new ClusterError('unavailable', 'interrupted before the CA rotation finished', {
          seen: reported || 'no voter responds',
          next: `continue with: ${again}`,
        });
      }
      if (isReady && next !== undefined) {
        refusals = (await requestStep(session, next, ctx.user, refusals >= maxRefusals)) ? 0 : refusals + 1;
      }
      await ctx.clock.sleep(1_000, signal);
      if (seen.silent) {
        await session.close();
        session = await ctx.connect(file);
      }
    }
  } finally {
    await session.close();
  }
}

/**
 * Returns false when the step must be retried: voters learn of a heartbeat at different times. Throws permanent errors,
 * and any error on the last attempt.
 */
async function requestStep({ control }: Session, step: CaStep, by: string, isLast = false): Promise<boolean> {
  try {
    await control.changeMembers({ do: 'change-cas', step }, by);
    return true;
  } catch (thrown) {
    if (isLast || !['unavailable', 'refused', 'conflict'].includes(asClusterError(thrown).code)) throw thrown;
    return false;
  }
}

/** `silent` means that the voter does not respond, as during its restart. */
async function pollRotation({ control }: Session): Promise<{ step: CaStep; late: string[]; silent: boolean }> {
  try {
    const now = await control.status();
    return { step: now.cas?.step ?? 'done', late: lateNodes(now.nodes, now.cas), silent: false };
  } catch (thrown) {
    if (asClusterError(thrown).code !== 'unavailable') throw thrown;
    return { step: 'trust', late: [''], silent: true };
  }
}
