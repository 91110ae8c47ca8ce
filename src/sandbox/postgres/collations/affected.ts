/** Finds what a changed collation may have damaged in a database, and remembers it until the repair. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createDisk, namesIn, quietly, writeJsonAtomic } from '../../../base/files.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { postgresRoot } from '../../../services/postgres.ts';
import type { Client } from '../load/client.ts';
import { changedCollations } from './versions.ts';

export interface Index {
  /** The number of its file. Every rebuild changes it, also one by a migration, and a rename does not. */
  file: string;
  name: string;
  /** PostgreSQL cannot rebuild it concurrently. */
  isExclusion: boolean;
}

const listPrefix = 'claudecluster-reindex-';

/** Values of types such as jsonb and records may contain texts. A range of numbers or times does not. */
const hasTextInside = `EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
  WHERE attrelid = indrelid AND attnum = ANY (indkey) AND typcategory IN ('A', 'C', 'R', 'U') AND typlen < 0
    AND NOT EXISTS (SELECT FROM pg_range JOIN pg_type part ON part.oid = rngsubtype
      WHERE t.oid IN (rngtypid, rngmultitypid) AND part.typcategory IN ('D', 'N', 'T')))`;

/** Any expression may compare texts. An exclusion is hard to rebuild, so it counts only if it has a text or a user's function. */
const hasExpression = `(indexprs IS NOT NULL OR indpred IS NOT NULL) AND (NOT indisexclusion
  OR concat(indexprs, indpred) ~ 'collid [1-9]'
  OR EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND refclassid = 'pg_proc'::regclass))`;

const listAffected = `SELECT json_build_object(
  'database', (SELECT oid FROM pg_database WHERE datname = current_database()),
  'versions', ARRAY(SELECT concat(oid, ' ', pg_collation_actual_version(oid)) FROM (${changedCollations}) changed ORDER BY oid)
    || (SELECT pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database()),
  'indexes', ARRAY(
    SELECT json_build_object('file', relfilenode, 'name', indexrelid::regclass, 'isExclusion', indisexclusion)
    FROM pg_index JOIN pg_class c ON c.oid = indexrelid
    WHERE relkind = 'i' AND relpersistence <> 't' AND indisvalid AND relnamespace <> 'pg_catalog'::regnamespace
      AND (indcollation::oid[] && ARRAY(${changedCollations}) OR (${hasExpression}) OR ${hasTextInside})
    ORDER BY indexrelid::regclass::text))`;

export interface Outdated {
  indexes: Index[];
  /** Call it before the new versions are recorded. */
  forget(): void;
}

/**
 * Returns the indexes that still have the file which they had at the first call for these versions. So a rebuild that
 * was interrupted continues where it stopped. Throws ClusterError.
 */
export async function findOutdated(state: string, client: Client): Promise<Outdated> {
  const found: { database: string; versions: string[]; indexes: Index[] } = JSON.parse(await client.sql(listAffected));
  const path = join(postgresRoot(state), `${listPrefix}${found.database}.json`);
  const forget = (): void => rmSync(path, { force: true });
  const versions = found.versions.join();
  const stored = readFields(path);
  if (stored.versions === versions && Array.isArray(stored.files)) {
    const files = new Set(stored.files);
    return { indexes: found.indexes.filter(({ file }) => files.has(file)), forget };
  }
  // Without the list, the next attempt begins anew.
  quietly(() => writeJsonAtomic(path, { v: 1, versions, files: found.indexes.map(({ file }) => file) }, createDisk()));
  return { indexes: found.indexes, forget };
}

const listsIn = (root: string): string[] => namesIn(root).filter((name) => name.startsWith(listPrefix));

/** Whether a rebuild has begun and not ended. */
export const isRebuilding = (state: string): boolean => listsIn(postgresRoot(state)).length > 0;

/** For when no collation is changed any more, such as after the drop of its database. Throws errno errors. */
export function forgetAll(state: string): void {
  for (const name of listsIn(postgresRoot(state))) rmSync(join(postgresRoot(state), name), { force: true });
}

/** Matches the names of the two copies that a concurrent rebuild leaves behind if it is interrupted. */
export const copyName = "'_cc(new|old)[0-9]*$'";

const definitionOf = (index: string): string =>
  `(${index}.indisunique, substring(pg_get_indexdef(${index}.indexrelid) FROM ' USING .*'))`;

/** A migration that rewrites the table makes such a copy a valid double of its original. */
export const selectCopies = `SELECT indexrelid::regclass AS name FROM pg_index copy JOIN pg_class c ON c.oid = indexrelid
  WHERE relname ~ ${copyName} AND relkind = 'i' AND relpersistence <> 't' AND relnamespace <> 'pg_toast'::regnamespace
    AND NOT relispartition AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = c.oid)
    AND (NOT indisvalid OR EXISTS (
      SELECT FROM pg_index original JOIN pg_class o ON o.oid = original.indexrelid
      WHERE original.indrelid = copy.indrelid AND original.indisvalid AND o.relname !~ ${copyName}
        AND ${definitionOf('original')} = ${definitionOf('copy')}))`;

/** Selects the partitions whose bounds are texts in a changed order. An UPDATE moves the rows that fail `condition`. */
export const selectPartitions = `SELECT DISTINCT relid AS name, pg_get_partition_constraintdef(relid) AS condition,
    (SELECT format('UPDATE %s SET %I = %2$I WHERE tableoid = %L::regclass', pg_partition_root(relid), attname, relid)
      FROM pg_attribute WHERE attrelid = relid AND attcollation <> 0 AND attgenerated = '' AND NOT attisdropped
      ORDER BY attnum LIMIT 1) AS repair
  FROM pg_partitioned_table, pg_partition_tree(partrelid) JOIN pg_class c ON c.oid = relid
  WHERE partstrat = 'r' AND partcollation::oid[] && ARRAY(${changedCollations}) AND relkind = 'r' AND relpersistence <> 't'`;
