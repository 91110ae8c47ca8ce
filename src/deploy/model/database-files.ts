/** Where a service may have the files of databases. They outlive its releases and its removal. Pure. */
import { type DatabaseKind, type Engine, enginesOf } from '../../services/databases.ts';
import { type Definition, databasesOn, recordedEngines } from './definition.ts';
import type { DeploymentRecord } from './record.ts';

export interface DatabaseFiles {
  nodeId: string;
  kind: DatabaseKind;
}

const unusedMax = 20;

const isSame = (one: DatabaseFiles, other: DatabaseFiles): boolean =>
  one.nodeId === other.nodeId && one.kind === other.kind;

const filesOn = (nodeId: string | undefined, engines: Engine[]): DatabaseFiles[] =>
  nodeId === undefined ? [] : engines.map(({ kind }) => ({ nodeId, kind }));

const usedFiles = (definition: Definition): DatabaseFiles[] =>
  filesOn(definition.databaseOn, recordedEngines(definition));

const distinct = (all: DatabaseFiles[]): DatabaseFiles[] =>
  all.filter((one, index) => all.findIndex((other) => isSame(one, other)) === index);

export const databaseFilesOf = (definition: Definition): DatabaseFiles[] =>
  distinct([...usedFiles(definition), ...(definition.unusedDatabases ?? [])]);

/** Sets `unusedDatabases` to those of `all` that `databaseOn` does not cover. */
function withUnused({ unusedDatabases: _, ...definition }: Definition, all: DatabaseFiles[]): Definition {
  const used = usedFiles(definition);
  const unused = distinct(all).filter((one) => !used.some((other) => isSame(one, other)));
  return unused.length === 0 ? definition : { ...definition, unusedDatabases: unused.slice(-unusedMax) };
}

/** A deployment that fails may have created a database, and one that changes the host leaves the earlier one. */
export function withDatabaseFiles(before: Definition, after: Definition, { deployment }: DeploymentRecord): Definition {
  const attempted = filesOn(deployment.hosts.names[0], enginesOf(deployment.settings));
  return withUnused(after, [...databaseFilesOf(before), ...attempted]);
}

export function withoutDatabase(definition: Definition, deleted: DatabaseFiles): Definition {
  const { databaseOn, databases: _, ...rest } = definition;
  const kept = recordedEngines(definition).filter(({ kind }) => databaseOn !== deleted.nodeId || kind !== deleted.kind);
  const others = databaseFilesOf(definition).filter((one) => !isSame(one, deleted));
  return withUnused({ ...rest, ...databasesOn(databaseOn, kept) }, others);
}
