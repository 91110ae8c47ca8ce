/** `claudecluster backup …`: manages the backups of the store on this host. */
import { join, resolve } from 'node:path';
import type { BackupManifest } from '../../agent/backup/files.ts';
import type { BackupFinding } from '../../agent/backup/verify.ts';
import { type Context, configFile, type GlobalOptions, printResult } from '../../client/context.ts';
import { formatBytes } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { type Line, line, table } from '../../client/render/text.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface DecryptOptions extends GlobalOptions {
  key: string;
  to: string;
}

export const register: Register = (program) => {
  const backup = program
    .command('backup')
    .description("back up the cluster's store on this host (for a service: `snapshots`)");
  withGlobals(backup.command('save'))
    .description("take a backup now from this voter's etcd member")
    .examples('claudecluster backup save')
    .runs(save);
  withGlobals(backup.command('list'))
    .description('list the backups on this host, newest first; `claudecluster status` reports failed backups')
    .examples('claudecluster backup list', 'claudecluster backup list --json')
    .runs(list, '');
  withGlobals(backup.command('verify'))
    .description('check that a backup is intact and that etcd can read it')
    .argument('[BACKUP]', 'backup ID, or a backup file with its manifest beside it (default: all on this host)')
    .examples('claudecluster backup verify', 'claudecluster backup verify /mnt/copies/ID.db')
    .runs(verify);
  withGlobals(backup.command('decrypt'))
    .description('decrypt a backup into a file for etcd; needs only the key, not a node')
    .argument('<FILE>', 'encrypted backup (*.db.sealed)')
    .requiredOption('--key <file>', 'private key in PEM format (required)')
    .requiredOption('--to <file>', 'file to write; must not exist (required)')
    .examples('claudecluster backup decrypt ID.db.sealed --key backup.key --to store.db')
    .runs(decrypt);
};

async function save(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { saveHere } = await import('../compose/backup.ts');
  const file = configFile(ctx, options, 'node');
  await (await import('../host/clone.ts')).refuseOnClone(file, ctx);
  const made = await saveHere(file, ctx);
  return printResult(ctx, options, made, `${made.id}: revision ${made.revision}, ${formatBytes(made.bytes)}\n`);
}

async function localBackups(ctx: Context, options: GlobalOptions): Promise<{ dir: string; backups: BackupManifest[] }> {
  const [{ ownNode }, { backupsDir, listBackups }] = await Promise.all([
    import('../compose/backup.ts'),
    import('../../agent/backup/files.ts'),
  ]);
  const { own } = await ownNode(configFile(ctx, options, 'node'));
  return { dir: backupsDir(own), backups: listBackups(own) };
}

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { dir, backups } = await localBackups(ctx, options);
  return printResult(ctx, options, backups, listLines(dir, backups));
}

function listLines(dir: string, backups: BackupManifest[]): Line[] {
  if (backups.length === 0) return [line(`No backups in ${dir}.`)];
  const rows = backups.map(({ id, at, why, revision, bytes, by, sealed }) =>
    [id, at, why, String(revision), formatBytes(bytes), by.version, sealed ? 'yes' : 'no'].map((text) => line(text)),
  );
  return [line(dir), ...table(['BACKUP', 'CREATED', 'REASON', 'REVISION', 'SIZE', 'VERSION', 'SEALED'], rows)];
}

async function verify(ctx: Context, given: string | undefined, options: GlobalOptions): Promise<ExitCode> {
  const { verifyBackup } = await import('../../agent/backup/verify.ts');
  const findings: BackupFinding[] = [];
  for (const file of await filesOf(ctx, options, given)) findings.push(await verifyBackup(file));
  await printResult(ctx, options, findings, findings.flatMap(findingLines));
  return findings.every(({ ok }) => ok) ? exit.done : exit.failed;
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

async function decrypt(ctx: Context, file: string, options: DecryptOptions): Promise<ExitCode> {
  const { openBackup } = await import('../../agent/backup/open.ts');
  const to = resolve(ctx.cwd, options.to);
  await openBackup(resolve(ctx.cwd, file), resolve(ctx.cwd, options.key), to);
  return printResult(ctx, options, { file: to }, `${to}\n`);
}
