/** Finds the changes that break a statement with any constants, although its text still plans. Pure. */
import { identifier } from '../load/client.ts';
import type { Write } from './prepare.ts';
import { type Column, find, lacking, type Relation, type Schema, sqlNameOf } from './schema.ts';
import { namesIn } from './sql-text.ts';
import { firesOn } from './usage.ts';

/** A recorded query, or a statement that it surely runs in a function. */
export interface Statement {
  text: string;
  /** The relations that its text names. */
  relations: string[];
  /** By its plan on the migrated database. */
  writes: Write[];
}

export interface Proof {
  /** It names objects, and quotes no value. */
  error: string;
  /** The proof holds only if these statements violate a constraint. */
  trial?: string;
}

interface Table {
  old: Relation;
  now: Relation;
}

const cast = /::[\w ."]+(?:\(\d+(?:,\d+)?\)[a-z ]*)?(?:\[\])*/g;
const withoutCasts = (value: string): string => value.replace(cast, '').replace(/[()]/g, '');
const isNull = (value: string): boolean => withoutCasts(value) === 'NULL';
const isConstant = (value: string): boolean =>
  /^(NULL|true|false|-?[\d.]+|'')$/.test(withoutCasts(value.replace(/'(?:[^']|'')*'/g, "''")));
/** Such a trigger stores another row than it got, or none. */
const replacesRow = /\bnew\s*:?=|\binto\s+(strict\s+)?new\b(?!\.)|\breturn\s+(?!\s|new\s*;)/i;

/** Returns what the INSERT stores in a column, as an expression; '' if that is unknown, or if a trigger may set it. */
function createValueReader(now: Relation, after: Schema, { values = [] }: Write): (column: Column) => string {
  const triggers = now.triggers
    .map(({ definition }) => definition)
    .filter((one) => /^ BEFORE .* FOR EACH ROW /s.test(one) && firesOn(one, 'insert'));
  const called = namesIn(triggers.join('\n'));
  const bodies = after.functions.filter(({ bareName }) => called.has(bareName)).map(({ body }) => body);
  if (bodies.some((body) => replacesRow.test(body))) return () => '';
  const named = called.union(namesIn(bodies.join('\n')));
  return ({ name, number, isGenerated }) => (isGenerated || named.has(name) ? '' : (values[number - 1] ?? ''));
}

/** PostgreSQL judges the values in an empty table that has only their columns, with the constraints on those. */
function insertTrial(table: Relation, values: Map<string, string>, times: number): string {
  const others = table.columns.filter(({ name }) => !values.has(name));
  return [
    `CREATE TEMP TABLE rehearsed (LIKE ${sqlNameOf(table)} INCLUDING CONSTRAINTS INCLUDING INDEXES)`,
    ...others.map(({ name }) => `ALTER TABLE pg_temp.rehearsed DROP ${identifier(name)} CASCADE`),
    `INSERT INTO pg_temp.rehearsed (${[...values.keys()].map(identifier)})
      SELECT ${[...values.values()]} FROM generate_series(1, ${times})`,
  ].join(';\n');
}

function proveValues({ old, now }: Table, after: Schema, write: Write): Proof[] {
  const storedIn = createValueReader(now, after, write);
  const hasLostTrigger = lacking(old.triggers, now.triggers).length > 0;
  const isChanged = (column: Column): boolean => {
    const before = find(old.columns, column.name);
    return hasLostTrigger || before?.notNull !== column.notNull || before.default !== column.default;
  };
  const missing = now.columns.filter((one) => one.notNull && isChanged(one) && isNull(storedIn(one)));
  const proofs: Proof[] = missing.map(({ name }) => ({
    error: `an INSERT gives no value for the required column ${now.name}.${name}`,
  }));

  const added = lacking(now.constraints, old.constraints);
  for (const constraint of now.constraints.filter(({ kind }) => kind !== 'foreign-key')) {
    const columns = now.columns.filter(({ name }) => constraint.columns.includes(name));
    const isNew = added.includes(constraint) || columns.some(isChanged);
    const isCheck = constraint.kind === 'check';
    if (!isNew || columns.length === 0 || !columns.map(storedIn).every(isConstant)) continue;
    if (!isCheck && write.handlesConflicts) continue;
    const names = columns.map(({ name }) => `${now.name}.${name}`).join(', ');
    proofs.push({
      error: `the constraint ${constraint.name} refuses the ${isCheck ? 'value' : 'repeated value'} that an INSERT leaves in ${names}`,
      trial: insertTrial(now, new Map(columns.map((one) => [one.name, storedIn(one)])), isCheck ? 1 : 2),
    });
  }
  return proofs;
}

function proveSequences({ now }: Table, before: Schema, after: Schema, write: Write): Proof[] {
  const storedIn = createValueReader(now, after, write);
  return now.columns.flatMap((column): Proof[] => {
    const object = `${now.name}.${column.name}`;
    const sequence = after.sequences.find(({ columns }) => columns.includes(object));
    const old = sequence && find(before.sequences, sequence.name);
    if (!sequence || !old || !storedIn(column).startsWith('nextval(')) return [];
    // An identity needs no right to its sequence.
    if (old.isUsable && !sequence.isUsable && column.default !== 'identity')
      return [{ error: `permission denied for the sequence ${sequence.name}` }];
    const isUnique = now.constraints.some(
      ({ kind, columns, definition }) =>
        kind === 'unique' && columns.join() === column.name && !definition.includes(' WHERE '),
    );
    if (!isUnique || old.last === null || (sequence.last ?? Number.NEGATIVE_INFINITY) >= old.last) return [];
    const trial = `DO $trial$ BEGIN IF EXISTS (SELECT FROM ${sqlNameOf(now)} stored, ${sequence.sqlName} counter
      WHERE stored.${identifier(column.name)} BETWEEN counter.last_value + counter.is_called::int AND ${old.last})
      THEN RAISE unique_violation; END IF; END $trial$`;
    return [{ error: `the sequence ${sequence.name} would repeat values that ${object} already has`, trial }];
  });
}

/** A target with a constant in its condition plans neither before nor after the migration, so its names count. */
function proveConflictTarget({ old, now }: Table, text: string): Proof[] {
  const target = /\bon\s+conflict\s*(\(.*?)\bdo\s+(?:nothing|update)\b/is.exec(text)?.[1];
  if (target === undefined) return [];
  const names = namesIn(target);
  const hasIndex = ({ constraints }: Relation): boolean =>
    constraints.some(({ kind, columns }) => kind === 'unique' && columns.every((name) => names.has(name)));
  return hasIndex(old) && !hasIndex(now) ? [{ error: `no unique index of ${now.name} matches an ON CONFLICT` }] : [];
}

function proveAccess({ old, now }: Table, { writes }: Statement): Proof[] {
  const own = writes.filter(({ relation }) => relation === now.name).map(({ operation }) => operation);
  const proofs: Proof[] = (own.length > 0 ? own : (['select'] as const))
    .filter((operation) => now.withoutPolicy.includes(operation) && !old.withoutPolicy.includes(operation))
    .map((operation) => ({ error: `no policy of ${now.name} allows any row for ${operation.toUpperCase()}` }));
  if (old.isPopulated && !now.isPopulated) proofs.push({ error: `the materialized view ${now.name} is not populated` });
  if (own.includes('insert') && now.isPartitioned && old.children.length > 0 && now.children.length === 0)
    proofs.push({ error: `${now.name} has no partition left` });
  return proofs;
}

const isReadOnly = ({ settings }: Schema): boolean => {
  const values = settings.flatMap((one) => /^default_transaction_read_only=(.*)/.exec(one)?.[1] ?? []);
  return values.length > 0 && values.every((value) => /^(on|true|yes|1)$/i.test(value));
};

export function findProofs(before: Schema, after: Schema, statement: Statement): Proof[] {
  const { text, relations, writes } = statement;
  const proofs: Proof[] = [];
  for (const name of new Set([...relations, ...writes.map(({ relation }) => relation)])) {
    const old = find(before.relations, name);
    const now = find(after.relations, name);
    if (old === undefined || now === undefined) continue;
    const table = { old, now };
    proofs.push(...proveAccess(table, statement));
    if (writes.length === 0) proofs.push(...proveConflictTarget(table, text));
    for (const write of writes.filter(({ relation, operation }) => relation === name && operation === 'insert'))
      proofs.push(...proveValues(table, after, write), ...proveSequences(table, before, after, write));
  }
  if (writes.length > 0 && isReadOnly(after) && !isReadOnly(before))
    proofs.push({ error: 'default_transaction_read_only refuses the writes of new connections' });
  return proofs;
}
