/** The step 'replay': PostgreSQL recovers a base up to a moment, from the log of a round. Both are untrusted. */
import { chmodSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { readOrEmpty } from '../../../base/files.ts';
import { asClusterError, ClusterError } from '../../../errors.ts';
import type { ReplayTarget } from '../../../ports/moments.ts';
import { pathOfPart } from '../../../ports/rounds.ts';
import { removeTree } from '../../../release/tree.ts';
import { postgresRoot } from '../../../services/postgres.ts';
import { unloggedText } from '../../../services/rounds/unlogged.ts';
import type { Step } from '../../../services/snapshots/steps.ts';
import { createClient, literal } from '../../postgres/load/client.ts';
import { programsFor } from '../../postgres/programs.ts';
import { type Server, startServer } from '../../postgres/server.ts';
import { findEndOfMoment, type Search } from './last-commit.ts';
import { dumpPostgres, temporarySettings } from './postgres.ts';
import { runTool } from './programs.ts';
import { findUnloggedTables } from './unlogged.ts';
import { directoryIn } from './unpack.ts';

/**
 * It runs in the database's directory. The last segment is partial, and PostgreSQL reads only whole ones. A damaged
 * segment needs no check here, because the replay then ends before its target and fails.
 */
const restoreCommand = [
  'for file in ../log/%f.gz ../log/%f.gz.partial; do',
  '[ -f "$file" ] || continue;',
  'gzip -dc < "$file" > %p;',
  'exec truncate --size=16M %p;',
  'done; exit 1',
].join(' ');

/** The server needs these as large as they were, or it cannot replay or dump what they allowed. */
const keptLimits = { max_prepared_transactions: 'max_prepared_xacts', max_locks_per_transaction: 'max_locks_per_xact' };

function unreplayable(what: string, thrown: unknown): ClusterError {
  const { code, message, detail } = asClusterError(thrown);
  if (code === 'disk' || code === 'operator-needed') return asClusterError(thrown);
  if (/No space left|quota exceeded/.test(detail.evidence?.join() ?? ''))
    return new ClusterError('disk', 'the disk filled during the replay', { next: 'free up disk space on the host' });
  const next = 'check the repository with `restic check --read-data`, and choose an earlier moment or a snapshot';
  return new ClusterError('verify-failed', what, { ...detail, seen: message, next }, thrown);
}

/** PostgreSQL would write through a link, such as that of a tablespace. */
function requireNoLinks(root: string): void {
  if (readdirSync(root, { recursive: true, withFileTypes: true }).every((one) => one.isFile() || one.isDirectory()))
    return;
  throw new ClusterError('verify-failed', 'the base of PostgreSQL has a link, so it cannot be replayed', {
    next: 'choose a snapshot',
  });
}

type Limits = Record<string, number>;

/** Each is at least as large as in `least`. A replay writes their changes to the control file as it passes them. */
async function readLimits(state: string, least: Limits, signal: AbortSignal): Promise<Limits> {
  const control = await runTool([join(programsFor(state).bin, 'pg_controldata'), postgresRoot(state)], { signal });
  const found = Object.entries(keptLimits).map(([setting, label]) => {
    const value = Number(new RegExp(`^${label} setting: +(\\d+)`, 'm').exec(control)?.[1] ?? 64);
    return [setting, Math.max(value, least[setting] ?? 0)];
  });
  return Object.fromEntries(found);
}

/** The base has the settings of its host, which may name programs or exceed this host's memory. */
function replaceSettings(root: string, limits: Limits): void {
  const lines = Object.entries(limits).map(([setting, value]) => `${setting} = ${value}\n`);
  const files = {
    'postgresql.conf': `timezone = 'UTC'\nmax_wal_size = 256MB\nlog_checkpoints = off\n${lines.join('')}`,
    'postgresql.auto.conf': '',
    'pg_hba.conf': 'local all all trust\n',
    'pg_ident.conf': '',
    'recovery.signal': '',
  };
  // The lock of a socket names the live server, which may run on this very host.
  const locks = readdirSync(root).filter((name) => name.startsWith('.s.PGSQL.'));
  for (const name of ['standby.signal', ...locks, ...Object.keys(files)]) rmSync(join(root, name), { force: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(root, name), text);
}

const recoverySettings = {
  ...temporarySettings,
  hot_standby: 'off',
  restore_command: restoreCommand,
  recovery_target_timeline: 'current',
  recovery_target_action: 'promote',
};

/** Without a target, PostgreSQL takes a missing segment for the end of the log, and succeeds. */
async function targetSettings(target: ReplayTarget, search: Omit<Search, 'at'>): Promise<Record<string, string>> {
  if (target.kind === 'mark') return { recovery_target_lsn: target.lsn };
  const end = await findEndOfMoment({ ...search, at: target.at });
  if (end !== null) return { recovery_target_lsn: end, recovery_target_inclusive: 'off' };
  // PostgreSQL judges a log that the search could not read, and says what is wrong with it.
  return { recovery_target_time: target.at.replace('T', ' ').replace('Z', '999+00') };
}

/** The log may raise a limit above that of the base. The replay then fails, and continues with the new one. */
async function recover(state: string, settings: Record<string, string>, signal: AbortSignal): Promise<Server> {
  for (let limits = await readLimits(state, {}, signal); ;) {
    replaceSettings(postgresRoot(state), limits);
    try {
      return await startServer(state, { settings, signal });
    } catch (thrown) {
      const raised = await readLimits(state, limits, signal);
      if (isDeepStrictEqual(raised, limits))
        throw unreplayable('the log of PostgreSQL is incomplete or damaged', thrown);
      limits = raised;
    }
  }
}

/** Returns a note for each database that no dump can read. With `mustBeWhole`, it throws ClusterError instead. */
async function noteHalfDropped(state: string, mustBeWhole: boolean, signal: AbortSignal): Promise<string[]> {
  const query = "SELECT coalesce(json_agg(datname), '[]') FROM pg_database WHERE datconnlimit = -2";
  const names: string[] = JSON.parse(await createClient(state, signal).sql(query));
  if (mustBeWhole && names.length > 0)
    throw new ClusterError('verify-failed', `the database ${names[0]} was being dropped at that moment`, {
      next: 'choose a moment before its DROP DATABASE began, or restore the rest with --skip-failed',
    });
  return names.map((name) => `The database ${name} was being dropped at that moment, and is lost.`);
}

/** A dump lacks their changes, and would wait for their locks. */
async function rollBackPrepared(state: string, signal: AbortSignal): Promise<void> {
  const server = createClient(state, signal);
  const all = await server.sql("SELECT coalesce(json_object_agg(gid, database), '{}') FROM pg_prepared_xacts");
  for (const [id, database] of Object.entries<string>(JSON.parse(all)))
    await server.on(database).sql(`ROLLBACK PREPARED ${literal(id)}`);
}

export const replay: Step<'replay'> = async ({ order, dirs: { copy } }, { signal, onProgress }) => {
  const { target, leaves } = order;
  const state = directoryIn(copy, 'replay');
  const root = postgresRoot(state);
  renameSync(directoryIn(copy, pathOfPart.base.slice(1)), root);
  renameSync(directoryIn(copy, pathOfPart.log.slice(1)), join(state, 'log'));
  chmodSync(root, 0o700);
  requireNoLinks(state);
  const { bin } = programsFor(state);
  await runTool([join(bin, 'pg_verifybackup'), '--no-parse-wal', '--quiet', root], { signal }).catch((thrown) =>
    Promise.reject(unreplayable('the base of PostgreSQL is damaged', thrown)),
  );
  const ownSettings = readOrEmpty(join(root, 'postgresql.auto.conf')) ?? '';
  const search = { bin, base: root, log: join(state, 'log'), scratch: join(state, 'search'), signal };
  const settings = { ...recoverySettings, ...(await targetSettings(target, search)) };
  const server = await recover(state, settings, signal);
  // The last moment has no alternative, and a throwaway copy replaces nothing.
  const mustBeWhole = target.kind === 'time' && leaves === 'dump' && !order.skipFailed;
  const dumps = join(directoryIn(copy, 'dumps'), 'postgres');
  const finish = async () => {
    await rollBackPrepared(state, signal);
    const unlogged = await findUnloggedTables(state, signal);
    const notes = await noteHalfDropped(state, mustBeWhole, signal);
    if (unlogged.length > 0) notes.push(`The ${unloggedText(unlogged, ['is', 'are'])}.`);
    if (leaves === 'database') return { notes };
    onProgress({ step: 'dumping the replayed database' });
    await removeTree(join(state, 'log'));
    await removeTree(dumps);
    await dumpPostgres(state, dumps, signal);
    writeFileSync(join(dumps, 'settings.conf'), ownSettings);
    return { notes };
  };
  const result = await finish().finally(server.stop);
  if (leaves === 'database') {
    const place = postgresRoot(directoryIn(copy, 'state'));
    await removeTree(place);
    renameSync(root, place);
  }
  await removeTree(state);
  return result;
};
