/** Says what a snapshot holds, and finds signs of a database outside it. Its texts never have a variable's value. Pure. */
import { withoutImageRoot } from '../../ports/images.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Coverage, SnapshotContents } from '../../ports/snapshots.ts';
import { dumpedEngines, type Engine, postgres, redis } from '../databases.ts';

export interface CoverageInput {
  /** null without a release. */
  spec: Partial<Pick<ServiceSpec, 'data' | 'packages' | 'env' | 'expand' | 'snapshots'>> | null;
  /** The service's own databases. */
  engines: Engine[];
  /** Only a save counts them. */
  sqliteFiles?: number;
  /** The secrets and the variables of the environment file, whose values are unknown here. */
  names: string[];
  /** The directories in which an image has written data outside `data`. Default: none. */
  inOverlays?: string[];
}

interface Signs {
  /** With this engine, the signs may be those of the service's own database. */
  own?: Engine;
  /** Debian's servers, clients and drivers. */
  packages: RegExp;
  /** The part of a variable's name before its ending, such as `_HOST`. */
  stem: RegExp;
  /** The beginning of a URL, or a driver's name. */
  value: RegExp;
}

const signs: Signs[] = [
  {
    packages: /mariadb|mysql|mongo|couchdb|influxdb|clickhouse|firebird|freetds|sybase/,
    stem: /(^|_)(MYSQL|MARIADB|MONGO|MONGODB|COUCHDB|MSSQL|CLICKHOUSE|INFLUXDB|NEO4J|SUPABASE)(_|$)/,
    value: /^(jdbc:)?(mysql[2i]?|mariadb|mongodb|mssql|sqlserver|clickhouse|libsql)(\+\w+)?(:|$)/i,
  },
  {
    own: postgres,
    packages: /^postgresql|^libpq|pgsql$|psycopg|asyncpg|-pg$/,
    stem: /(^|_)(DATABASE|DATASOURCE|DB|PG|POSTGRES|POSTGRESQL)(_|$)/,
    value: /^(jdbc:)?(postgres|postgresql|pgsql)(\+\w+)?(:|$)/i,
  },
  { own: redis, packages: /^(redis|valkey)(-server)?$/, stem: /(^|_)(REDIS|VALKEY)(_|$)/, value: /^rediss?:/i },
];

const addressEnding = /_*(URL|URI|DSN|HOST|HOSTNAME|SERVER|SOCKET|CONNECTION_STRING)$/;
const passwordEnding = /_*(PASSWORD|PASSWD|PASS|PWD)$/;
const sqliteValue = /^(jdbc:)?(sqlite|file:)|\.(db|sqlite3?)$/i;
/** A variable, a Unix socket, loopback, or only a driver's name. */
const localValue = /\$|^\/|:\/\/\/|localhost|127\.0\.0\.1|^(postgres|postgresql|pgsql)$/i;

/** A host only answers whether its environment file sets a given name, so the leader asks for these. */
export const usualDatabaseVariables: string[] = [
  ...['DATABASE', 'DB', 'POSTGRES', 'MYSQL', 'MARIADB', 'MONGO', 'MONGODB', 'REDIS', 'WORDPRESS_DB'].flatMap((stem) =>
    ['URL', 'URI', 'HOST', 'PASSWORD'].map((ending) => `${stem}_${ending}`),
  ),
  'PGHOST',
  'SPRING_DATASOURCE_URL',
];

/** @param value undefined if it is unknown */
function pointsOutside(name: string, value: string | undefined, engines: Engine[]): boolean {
  if (value === '' || sqliteValue.test(value ?? '')) return false;
  const upper = name.toUpperCase();
  return signs.some((sign) => {
    const isNamed = (ending: RegExp): boolean => ending.test(upper) && sign.stem.test(upper.replace(ending, ''));
    const isAddress = isNamed(addressEnding) || sign.value.test(value ?? '');
    if (sign.own && engines.includes(sign.own)) return isAddress && !localValue.test(value ?? '');
    return isAddress || isNamed(passwordEnding);
  });
}

function findSigns({ spec, engines, names }: CoverageInput): string[] {
  const foreign = signs.filter(({ own }) => own === undefined || !engines.includes(own));
  const packages = spec?.packages?.filter((name) => foreign.some((sign) => sign.packages.test(name))) ?? [];
  const variables = new Map<string, string | undefined>(Object.entries({ ...spec?.env, ...spec?.expand }));
  for (const name of names) variables.set(name, undefined);
  return [
    ...packages.map((name) => `package ${name}`),
    ...[...variables].flatMap(([name, value]) => (pointsOutside(name, value, engines) ? `variable ${name}` : [])),
  ];
}

function someOf(names: string[]): string {
  const shown = names.slice(0, 4).map((name) => name.slice(0, 60));
  return shown.join(', ') + (names.length > shown.length ? ` and ${names.length - shown.length} more` : '');
}

function partsOf({ spec, engines, sqliteFiles = 0 }: CoverageInput): string[] {
  const data = spec?.data?.map(withoutImageRoot) ?? [];
  const excluded = spec?.snapshots?.exclude?.map(withoutImageRoot) ?? [];
  let files = 'the state directory';
  if (data.length > 0) files += ` with ${someOf(data)}`;
  if (excluded.length > 0) files += ` (without ${someOf(excluded)})`;
  const parts = [files, ...engines.map(({ product }) => `its ${product}`)];
  if (sqliteFiles > 0) parts.push(sqliteFiles === 1 ? '1 SQLite file' : `${sqliteFiles} SQLite files`);
  if (spec?.snapshots?.dump) parts.push('the files of `snapshots.dump`');
  return [...parts, spec === null ? 'secrets and settings' : 'release, secrets and settings'];
}

export const overlayGapText = (paths: string[]): string =>
  `snapshots lack what the image has written in ${someOf(paths)}, outside \`data\`, and a restore leaves those files as they are`;

function warnOfDatabase(input: CoverageInput): string[] {
  const found = findSigns(input);
  if (found.length === 0) return [];
  const advice = input.spec?.snapshots?.dump
    ? 'Only `snapshots.dump` can save it, and a restore does not load that dump: use --no-start, and load it with `claudecluster run`'
    : 'It is neither saved nor restored. Dump it into a `data` directory with `snapshots.dump`, or back it up separately';
  return [`the service seems to use a database outside the snapshot (${someOf(found)}). ${advice}`];
}

export function coverageOf(input: CoverageInput): Coverage {
  const { inOverlays = [] } = input;
  const warnings = [...(inOverlays.length > 0 ? [overlayGapText(inOverlays)] : []), ...warnOfDatabase(input)];
  return { holds: partsOf(input), ...(warnings.length > 0 && { warning: warnings.join('. Also, ') }) };
}

export function coverageOfSnapshot({ release, dumps, secrets, variables }: SnapshotContents): Coverage {
  return coverageOf({
    spec: release?.spec ?? null,
    engines: dumpedEngines(dumps),
    sqliteFiles: dumps.sqlite.length,
    names: [...secrets, ...variables],
  });
}
