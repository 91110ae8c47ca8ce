/** The steps 'measure' and 'programs', which describe the data and the host for the plan of a move. */
import { accessSync, constants, lstatSync, readlinkSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, orElse, readOrEmpty } from '../../../base/files.ts';
import { isWithin } from '../../../base/paths.ts';
import { ClusterError } from '../../../errors.ts';
import type { DataSurvey } from '../../../ports/moves.ts';
import { pathIn } from '../../../release/list.ts';
import { hasDatabase, postgresRoot } from '../../../services/postgres.ts';
import type { Step } from '../../../services/snapshots/steps.ts';
import { mountsIn } from '../../../services/volumes.ts';
import { programExists } from '../../launch.ts';
import { createClient } from '../../postgres/load/client.ts';
import { installedPrograms } from '../../postgres/programs.ts';
import { databaseNames } from '../data/postgres.ts';
import { runTool } from '../data/programs.ts';
import { explainUnreadable, requireState, unlessGone, walk } from './walk.ts';

type Obstacles = DataSurvey['obstacles'];

function measureFiles(state: string): { bytes: number; files: number; obstacles: Obstacles } {
  let bytes = 0;
  let files = 0;
  try {
    for (const { path, type } of walk(state)) {
      const stats = unlessGone(() => lstatSync(pathIn(state, path)));
      if (stats === undefined) continue;
      bytes += (stats.blocks * 512) / (type.isDirectory() ? 1 : Math.max(1, stats.nlink));
      if (!type.isDirectory()) files += 1;
      if (type.isFile()) unlessGone(() => accessSync(pathIn(state, path), constants.R_OK));
    }
    return { bytes: Math.ceil(bytes), files, obstacles: [] };
  } catch (thrown) {
    const error = explainUnreadable(thrown, state);
    if (!(error instanceof ClusterError)) throw error;
    const obstacles = [{ seen: error.message, next: error.detail.next ?? '' }];
    return { bytes: Math.ceil(bytes), files: Math.max(1, files), obstacles };
  }
}

/** A mount that only an operator's drop-in makes is invisible to root. */
const findMounts = (state: string): Obstacles =>
  mountsIn(state)
    .filter((path) => path !== realpathSync(state))
    .map((path) => ({
      seen: `${JSON.stringify(path)} is a mount in the service's sandbox`,
      next: 'move its files into the state directory, and remove the mount or its drop-in',
    }));

/** The copy would have only the links. */
function findOutsideDatabase(state: string): Obstacles {
  const root = postgresRoot(state);
  const links = ['pg_wal', ...namesIn(join(root, 'pg_tblspc')).map((name) => join('pg_tblspc', name))];
  return links.flatMap((link) => {
    const target = orElse(() => readlinkSync(join(root, link)), null);
    const real = orElse(() => realpathSync(join(root, link)), '');
    if (target === null || isWithin(real, realpathSync(state))) return [];
    const where = `${JSON.stringify(target)}, outside the state directory`;
    if (link === 'pg_wal')
      return { seen: `PostgreSQL keeps its log in ${where}`, next: 'stop the database, and move that directory back' };
    const next = 'move its tables with `ALTER TABLE … SET TABLESPACE pg_default`, and drop the tablespace';
    return { seen: `PostgreSQL has a tablespace in ${where}`, next };
  });
}

/** initdb creates a collation for each locale of its host, so only those count on which something depends. */
const localesQuery = `
  SELECT unnest(ARRAY[datcollate, datctype]::text[]) FROM pg_database
  UNION SELECT unnest(ARRAY[collcollate, collctype]::text[]) FROM pg_collation WHERE collprovider = 'c'
    AND oid IN (SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass)`;

/** The distinct rows that the query returns in all databases. */
async function askAll(state: string, query: string, signal: AbortSignal): Promise<string[]> {
  const server = createClient(state, signal);
  const found = new Set<string>();
  for (const name of await databaseNames(server))
    for (const line of (await server.on(name).sql(query)).split('\n')) found.add(line);
  return [...found].filter(Boolean).sort();
}

export const measure: Step<'measure'> = async ({ order: { inode }, dirs: { state } }, { signal }) => {
  requireState(state, inode);
  const { bytes, files, obstacles } = measureFiles(state);
  obstacles.push(...findMounts(state));
  if (!hasDatabase(state)) return { bytes, files, obstacles };
  obstacles.push(...findOutsideDatabase(state));
  const major = Number(readOrEmpty(join(postgresRoot(state), 'PG_VERSION'))) || 0;
  const extensions = await askAll(state, 'SELECT extname FROM pg_extension', signal).catch(() => null);
  const locales = extensions === null ? [] : await askAll(state, localesQuery, signal);
  return { bytes, files, obstacles, postgres: { major, extensions, locales } };
};

/** Debian has them below /usr/share. A build from source has them beside its programs. */
function availableExtensions(major: number, bin: string): string[] {
  const places = [`/usr/share/postgresql/${major}`, join(bin, '../share/postgresql'), join(bin, '../share')];
  const names = places.map((dir) => namesIn(join(dir, 'extension'))).find(({ length }) => length > 0) ?? [];
  return names.flatMap((name) => (name.includes('--') ? [] : (/^(.+)\.control$/.exec(name)?.[1] ?? []))).sort();
}

export const programs: Step<'programs'> = async (_input, { signal }) => {
  const postgres = installedPrograms()
    .filter(({ major }, index, all) => all.findIndex((other) => other.major === major) === index)
    .map(({ major, bin }) => ({ major, extensions: availableExtensions(major, bin) }));
  const redis = /v=([\d.]+)/.exec(await runTool(['redis-server', '--version'], { signal }).catch(() => ''))?.[1];
  const listed = await runTool(['locale', '-a'], { signal }).catch(() => '');
  const locales = listed.split('\n').filter((name) => /^[\w.@-]+$/.test(name));
  const installed = { postgres, ...(locales.length > 0 && { locales }), ...(redis && { redis }) };
  return { installed, hasRsync: programExists('rsync', '/', process.env.PATH) };
};
