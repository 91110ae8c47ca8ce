/** `claudecluster backup …`: manages the backups of the store on this host. */
import { join, resolve } from 'node:path';
import { type Context, configFile, type GlobalOptions, jsonLine, wantsColor } from '../../client/context.ts';
import { formatBytes } from '../../client/duration.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../client/exit-codes.ts';
import { type Line, line, paintAll, table } from '../../client/render/text.ts';
import { ClusterError } from '../../errors.ts';
import type { BackupManifest } from '../../host/backup/files.ts';
import type { BackupFinding } from '../../host/backup/verify.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';

interface DecryptOptions extends GlobalOptions {
  key: string;
  to: string;
}

export const register: Register = ({ program, ctx, run }) => {
  const backup = program.command('backup').description("manage backups of the cluster's store on this host");
  withGlobals(backup.command('save'))
    .description("take a backup now from this voter's etcd member")
    .addHelpText('after', examples('claudecluster backup save'))
    .addHelpText('after', exitCodesHelp)
    .action((_, self) => run(save(ctx, optionsOf(self))));
  withGlobals(backup.command('list'))
    .description('list the backups on this host, newest first; `claudecluster status` reports failed backups')
    .addHelpText('after', examples('claudecluster backup list', 'claudecluster backup list --json'))
    .action((_, self) => run(list(ctx, optionsOf(self))));
  withGlobals(backup.command('verify'))
    .description('check that a backup is intact and is a valid etcd snapshot')
    .argument('[BACKUP]', 'backup ID, or a backup file with its manifest beside it (default: all on this host)')
    .addHelpText('after', examples('claudecluster backup verify', 'claudecluster backup verify /mnt/copies/ID.db'))
    .addHelpText('after', exitCodesHelp)
    .action((given: string | undefined, _: unknown, self) => run(verify(ctx, optionsOf(self), given)));
  // `open` is the former name. It was released and keeps working (P11).
  for (const name of ['decrypt', 'open']) {
    withGlobals(backup.command(name, { hidden: name === 'open' }))
      .description('decrypt a sealed backup into an etcd snapshot; needs only the key, not a node')
      .argument('<FILE>', 'sealed backup (*.db.sealed)')
      .requiredOption('--key <file>', 'private key in PEM format (required)')
      .requiredOption('--to <file>', 'snapshot file to write; must not exist (required)')
      .addHelpText('after', examples('claudecluster backup decrypt ID.db.sealed --key backup.key --to store.db'))
      .addHelpText('after', exitCodesHelp)
      .action((file: string, _: unknown, self) => run(decrypt(ctx, optionsOf<DecryptOptions>(self), file)));
  }
};

async function save(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { saveHere } = await import('../compose/backup.ts');
  const made = await saveHere(configFile(ctx, options, 'node'), ctx);
  if (options.json) await jsonLine(ctx, made);
  else await ctx.stdout.write(`${made.id}: revision ${made.revision}, ${formatBytes(made.bytes)}\n`);
  return exit.done;
}

async function localBackups(ctx: Context, options: GlobalOptions): Promise<{ dir: string; backups: BackupManifest[] }> {
  const [{ ownNode }, { backupsDir, listBackups }] = await Promise.all([
    import('../compose/backup.ts'),
    import('../../host/backup/files.ts'),
  ]);
  const { own } = await ownNode(configFile(ctx, options, 'node'));
  return { dir: backupsDir(own), backups: listBackups(own) };
}

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { dir, backups } = await localBackups(ctx, options);
  if (options.json) await jsonLine(ctx, backups);
  else await ctx.stdout.write(paintAll(listLines(dir, backups), wantsColor(ctx)));
  return exit.done;
}

function listLines(dir: string, backups: BackupManifest[]): Line[] {
  if (backups.length === 0) return [line(`No backups in ${dir}.`)];
  const rows = backups.map(({ id, at, why, revision, bytes, by, sealed }) =>
    [id, at, why, String(revision), formatBytes(bytes), by.version, sealed ? 'yes' : 'no'].map((text) => line(text)),
  );
  return [line(dir), ...table(['BACKUP', 'CREATED', 'REASON', 'REVISION', 'SIZE', 'VERSION', 'SEALED'], rows)];
}

async function verify(ctx: Context, options: GlobalOptions, given?: string): Promise<ExitCode> {
  const { verifyBackup } = await import('../../host/backup/verify.ts');
  const findings: BackupFinding[] = [];
  for (const file of await filesOf(ctx, options, given)) findings.push(await verifyBackup(file));
  const bad = findings.filter(({ ok }) => !ok);
  if (options.json) await jsonLine(ctx, findings);
  else await ctx.stdout.write(paintAll(findings.flatMap(findingLines), wantsColor(ctx)));
  return bad.length === 0 ? exit.done : exit.failed;
}

async function filesOf(ctx: Context, options: GlobalOptions, given?: string): Promise<string[]> {
  if (given !== undefined && /\.db(\.sealed)?$/.test(given)) return [resolve(ctx.cwd, given)];
  const { dir, backups } = await localBackups(ctx, options);
  const asked = backups.filter(({ id }) => given === undefined || id === given);
  if (asked.length > 0) return asked.map(({ file }) => join(dir, file));
  const next = 'run `claudecluster backup list`, or take a backup with `claudecluster backup save`';
  throw new ClusterError('not-found', `no backup ${given ?? 'found'} on this host`, { seen: dir, next });
}

function findingLines({ file, ok, checks }: BackupFinding): Line[] {
  const problems = checks.filter((one) => !one.ok || one.unchecked).map(({ name, seen }) => line(`  ${name}: ${seen}`));
  return [line(`${ok ? 'good   ' : 'damaged'} ${file}`, ok ? 'good' : 'bad'), ...problems];
}

async function decrypt(ctx: Context, options: DecryptOptions, file: string): Promise<ExitCode> {
  const { openBackup } = await import('../../host/backup/open.ts');
  const to = resolve(ctx.cwd, options.to);
  await openBackup(resolve(ctx.cwd, file), resolve(ctx.cwd, options.key), to);
  if (options.json) await jsonLine(ctx, { file: to });
  else await ctx.stdout.write(`${to}\n`);
  return exit.done;
}
