/** `claudecluster support-bundle`: writes diagnostics to one archive. */
import { execFile } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync, mkdtempDisposableSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { errno } from '../../base/files.ts';
import { type Context, type GlobalOptions, printResult } from '../../client/context.ts';
import { formatBytes } from '../../client/duration.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface BundleOptions extends GlobalOptions {
  to?: string;
}

export const register: Register = (program) => {
  withGlobals(program.command('support-bundle'))
    .description('collect logs and diagnostics into an archive, without keys or tokens')
    .option(
      '--to <file>',
      '.tar.gz file to write; must not exist (default: a timestamped file in the current directory)',
    )
    .examples('claudecluster support-bundle', 'claudecluster support-bundle --to /tmp/n1.tar.gz')
    .addHelpText('after', '\nThis command also works while the daemon is down.')
    .runs(supportBundle);
};

async function supportBundle(ctx: Context, options: BundleOptions): Promise<ExitCode> {
  const { collect } = await import('../diagnostics.ts');
  const name = `claudecluster-support-${ctx.clock.wallIso().replace(/[-:]|\.\d+/g, '')}`;
  const to = resolve(ctx.cwd, options.to ?? `${name}.tar.gz`);
  if (existsSync(to))
    throw new ClusterError('refused', `${to} already exists`, { next: 'choose another file with --to FILE' });
  const files = await collect(ctx, options);
  using work = mkdtempDisposableSync(join(tmpdir(), 'claudecluster-support-'));
  try {
    mkdirSync(join(work.path, name));
    for (const [file, text] of files) writeFileSync(join(work.path, name, file), text, { mode: 0o600 });
    // Create the file first, so that only its owner can ever read it.
    writeFileSync(to, '', { mode: 0o600, flag: 'wx' });
    await promisify(execFile)('tar', ['--create', '--gzip', '--file', to, '--directory', work.path, name]);
    chmodSync(to, 0o600);
  } catch (cause) {
    if (errno(cause) !== 'EEXIST') rmSync(to, { force: true });
    throw new ClusterError('disk', `cannot write ${to}`, { seen: asClusterError(cause).message }, cause);
  }
  const contents = [...files].map(([file, text]) => ({ file, bytes: Buffer.byteLength(text) }));
  const rows = contents.map(({ file, bytes }) => `  ${file.padEnd(16)} ${formatBytes(bytes)}\n`).join('');
  const advice =
    'The bundle has no keys or tokens, but it contains names, addresses and logs. Review it before you share it.';
  return printResult(ctx, options, { file: to, contents }, `${to}\n${rows}${advice}\n`);
}
