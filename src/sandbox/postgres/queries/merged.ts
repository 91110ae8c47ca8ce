/**
 * From PostgreSQL 18 on, the id of a query has each table's alias or bare name, and the numbers of its columns. So one
 * recorded text also stands for the same query on any other table with that alias, or with that name in another schema.
 * Nothing shows whether the release has sent such a query. Pure.
 */
import type { Change } from './changes.ts';
import { type Column, find, type Operation, type Relation, type Schema } from './schema.ts';
import { isBlank, tokenize } from './sql-text.ts';
import { type Evidence, operations, takesWholeRow, type Usage } from './usage.ts';

export const firstMergingMajor = 18;

/** The number of each column, by relation and name. They are those of production, because a copy closes their gaps. */
export type ColumnNumbers = Record<string, Record<string, number>>;

/** The words that may follow a table without being its alias. */
const followsTable = new Set(
  `cross default except fetch for from full group having inner intersect join left limit natural offset on order
  overriding returning right select set table tablesample then union using values when where window with`.split(/\s+/),
);

/** Returns the name that the id has for each reference to the table. */
function aliasesOf(sql: string, { bareName }: Relation): string[] {
  const tokens = tokenize(sql).filter((one) => !isBlank(one));
  return tokens.flatMap(({ name }, at) => {
    const next = tokens[at + 1];
    if (name !== bareName || next?.text === '.') return [];
    if (next?.text.toLowerCase() === 'as') return tokens[at + 2]?.name ?? bareName;
    return next?.name === undefined || followsTable.has(next.text.toLowerCase()) ? bareName : next.name;
  });
}

/** Without a text, because that has the names of another table. */
const evidenceOf = ({ name }: Relation, columns: Column[], written: readonly Operation[]): Evidence => ({
  text: '',
  dependencies: [
    { kind: 'relation', name },
    ...columns.map((one) => ({ kind: 'column', name: `${name}.${one.name}` }) as const),
  ],
  writes: written.map((operation) => ({ relation: name, operation })),
});

/** Returns the evidence of the same query with each of `others` in place of `table`, if it would share the record. */
function onOtherTables(evidence: Evidence, table: Relation, others: Relation[], numbers: ColumnNumbers): Evidence[] {
  const { text, dependencies, writes } = evidence;
  const aliases = aliasesOf(text, table);
  const hasAlias = aliases.some((alias) => alias !== table.bareName);
  const takesAll = takesWholeRow(text);
  const used = table.columns
    .filter(({ name }) => dependencies?.some((one) => one.kind === 'column' && one.name === `${table.name}.${name}`))
    .map(({ name }) => numbers[table.name]?.[name]);
  const written = (writes ?? []).filter(({ relation }) => relation === table.name).map(({ operation }) => operation);

  return others.flatMap((other) => {
    if (other === table || !(hasAlias || other.bareName === table.bareName)) return [];
    const matching = other.columns.filter(({ name }) => used.includes(numbers[other.name]?.[name]));
    // With several references, we do not know which of them uses a column.
    if (aliases.length === 1 && matching.length < used.length) return [];
    return evidenceOf(other, takesAll ? other.columns : matching, written);
  });
}

/** The plan of a recorded text shows these, but a merged query has no text. */
export function findLostPrivileges(before: Schema, after: Schema): Change[] {
  return before.relations.flatMap(({ name, privileges }) => {
    const lost = privileges.filter((one) => find(after.relations, name)?.privileges.includes(one) === false);
    const affects = (usage: Usage): boolean =>
      lost.some((one) => (one === 'select' ? usage.uses('relation', name) : usage.writes(name, one)));
    return lost.length > 0 ? { kind: 'privilege', object: name, affects } : [];
  });
}

/** Returns the function that lists what the queries use that may share a record, as far as `changes` concern that. */
export function createMergedFinder(
  schema: Schema,
  numbers: ColumnNumbers,
  changes: Change[],
  findUsage: (evidence: Evidence) => Usage,
): (evidence: Evidence) => Usage[] {
  const isConcerned = (table: Relation): boolean => {
    const everything = findUsage(evidenceOf(table, table.columns, operations));
    // A setting affects the recorded text too.
    return changes.some(({ kind, affects }) => kind !== 'setting' && affects(everything));
  };
  const concerned = schema.relations.filter(isConcerned);

  return (evidence) => {
    const named = (evidence.dependencies ?? []).filter(({ kind }) => kind === 'relation');
    const tables = concerned.length > 0 ? named.flatMap(({ name }) => find(schema.relations, name) ?? []) : [];
    return tables.flatMap((table) => onOtherTables(evidence, table, concerned, numbers)).map(findUsage);
  };
}
