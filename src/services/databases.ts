/**
 * The databases that a service can have on its host (design/snapshots.md): one row for each engine, and the releases that
 * get it. The service controls their files, so root only checks that they exist.
 */
import { existsSync, lstatSync } from 'node:fs';
import { join } from 'node:path';
import { type Disk, orElse, writeTextAtomic } from '../base/files.ts';
import type { ServiceSpec } from '../ports/services.ts';
import type { Dumps } from '../ports/snapshots.ts';

export type DatabaseKind = 'postgres' | 'redis';

export interface Engine {
  /** Names its units, its directory and its dump. */
  kind: DatabaseKind;
  /** In the manifest. It also names the guard, the credential, root's files and the fields of reports. */
  field: 'database' | 'redis';
  value: 'postgres' | true;
  product: string;
  /** What messages call it after "the" or "its". */
  noun: string;
  package: string;
  urlVariable: string;
  /** It satisfies `requires` for these. */
  urlVariables: string[];
  /** The parts of the URL, which satisfy `requires` too. */
  connectionVariables: string[];
  /** In its directory. The first line is the pid of the server. */
  pidFile: string;
  /** In the summary of an instance. */
  awaitsKey: 'urlAwaits' | 'redisUrlAwaits';
  forSeveralHosts: string;
}

export const postgres: Engine = {
  kind: 'postgres',
  field: 'database',
  value: 'postgres',
  product: 'PostgreSQL',
  noun: 'database',
  package: 'postgresql',
  urlVariable: 'DATABASE_URL',
  urlVariables: ['DATABASE_URL', 'JDBC_DATABASE_URL'],
  connectionVariables: ['HOST', 'PORT', 'USER', 'PASSWORD', 'NAME'].map((part) => `CLAUDECLUSTER_DATABASE_${part}`),
  pidFile: 'postmaster.pid',
  awaitsKey: 'urlAwaits',
  forSeveralHosts: 'Patroni or a managed database',
};

export const redis: Engine = {
  kind: 'redis',
  field: 'redis',
  value: true,
  product: 'Redis',
  noun: 'Redis server',
  package: 'redis-server',
  urlVariable: 'REDIS_URL',
  urlVariables: ['REDIS_URL'],
  connectionVariables: ['HOST', 'PORT', 'USER', 'PASSWORD'].map((part) => `CLAUDECLUSTER_REDIS_${part}`),
  pidFile: 'redis.pid',
  awaitsKey: 'redisUrlAwaits',
  forSeveralHosts: 'a managed Redis',
};

/** Why a database is down, as hosts report it. */
export const tooManyConnections = 'it has too many connections';

export const engines = [postgres, redis];

export const byKind = <T>(make: (engine: Engine) => T): Record<DatabaseKind, T> => ({
  postgres: make(postgres),
  redis: make(redis),
});

/** A manifest, a spec, or the leader's settings of a release. */
export type DatabaseFields = { [Field in Engine['field']]?: unknown };

export const enginesOf = (fields: DatabaseFields | null | undefined): Engine[] =>
  engines.filter(({ field }) => fields?.[field]);

export const fieldsFor = (wanted: Engine[]): Pick<ServiceSpec, Engine['field']> =>
  Object.fromEntries(wanted.map(({ field, value }) => [field, value]));

export const packagesOf = (some: Engine[]): string[] => some.map((engine) => engine.package);
export const urlVariablesOf = (some: Engine[]): string[] => some.flatMap((engine) => engine.urlVariables);
export const providedVariablesOf = (some: Engine[]): string[] =>
  some.flatMap((engine) => [...engine.urlVariables, ...engine.connectionVariables]);
export const lineOf = ({ field, value }: Engine): string => `\`${field}: ${value}\``;
export const unitOf = ({ kind }: Engine, service: string): string => `claudecluster-${kind}@${service}`;
export const rootOf = ({ kind }: Engine, state: string): string => join(state, `.claudecluster-${kind}`);
export const pidFileOf = (engine: Engine, state: string): string => join(rootOf(engine, state), engine.pidFile);

/** Follows no link. Throws errno errors. */
export const hasFiles = (engine: Engine, state: string): boolean =>
  lstatSync(rootOf(engine, state), { throwIfNoEntry: false }) !== undefined;

/** Throws errno errors. */
export const enginesIn = (state: string): Engine[] => engines.filter((engine) => hasFiles(engine, state));

export const dumpedEngines = (dumps: Dumps): Engine[] => engines.filter(({ kind }) => dumps[kind]);

/** A copy of another service gets no Redis, because its workers would run that service's jobs. A rename takes them over. */
export function restoredDumps(dumps: Dumps, { of, isRename }: { of?: string | undefined; isRename?: boolean }): Dumps {
  const { redis: _, ...others } = dumps;
  return of === undefined || isRename ? dumps : others;
}

const keptMark = ({ field }: Engine, base: string): string => join(base, field);

export const isKept = (engine: Engine, base: string): boolean => existsSync(keptMark(engine, base));

/** From now on, releases without the line get these databases too. Throws errno errors. */
export function keepDatabases(kept: Engine[], { base, disk }: { base: string; disk: Disk }): void {
  for (const mark of kept.map((engine) => keptMark(engine, base)))
    if (!existsSync(mark)) writeTextAtomic(mark, '', disk);
}

export type DatabasePaths = { base?: string | undefined; state: string };

/** The databases that the programs of a release get. Never throws. */
export const usedEngines = ({ base, state }: DatabasePaths, spec: DatabaseFields): Engine[] =>
  engines.filter(
    (engine) =>
      spec[engine.field] || (base !== undefined && isKept(engine, base) && orElse(() => hasFiles(engine, state), true)),
  );
