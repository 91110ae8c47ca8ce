/** Compares two schemas for the changes that can break a query although its recorded text still plans. Pure. */
import type { WarningKind } from '../../../ports/rehearsal.ts';
import { identifier, literal } from '../load/client.ts';
import {
  type Column,
  type Constraint,
  find,
  lacking,
  type Relation,
  type Schema,
  type Sequence,
  sqlNameOf,
  type Type,
} from './schema.ts';
import { firesOn, type Usage } from './usage.ts';

export interface Change {
  kind: WarningKind;
  object: string;
  affects(usage: Usage): boolean;
  /** The change is harmless if this query returns false on the migrated database. */
  probe?: string | null;
}

const fills = (usage: Usage, relation: string, columns: string[]): boolean =>
  usage.writes(relation, 'insert') || columns.some((name) => usage.updates(relation, name));

/** Returns null for any type other than `varchar` and `text`, and for one with a collation of its own. */
function textLengthOf({ declaration }: Column): number | null {
  const match = /^(?:text|character varying(?:\((\d+)\))?)$/.exec(declaration);
  return match && Number(match[1] ?? Number.POSITIVE_INFINITY);
}

function allowsLongerText(old: Column, now: Column): boolean {
  const [from, to] = [textLengthOf(old), textLengthOf(now)];
  return from !== null && to !== null && to >= from;
}

function columnChanges(table: Relation, old: Column | undefined, now: Column | undefined): Change[] {
  const name = old?.name ?? now?.name ?? '';
  const object = `${table.name}.${name}`;
  const isUsed = (usage: Usage): boolean => usage.uses('column', object);
  const inserts = (usage: Usage): boolean => usage.writes(table.name, 'insert');
  if (now === undefined) return [{ kind: 'dropped', object, affects: isUsed }];

  const changes: Change[] = [];
  if (old && old.declaration !== now.declaration) {
    // Every value still fits. Only the result of a prepared statement must keep its type.
    const isReturned = (usage: Usage): boolean => isUsed(usage) && usage.mayReturn(name);
    if (allowsLongerText(old, now)) changes.push({ kind: 'longer-text', object, affects: isReturned });
    else changes.push({ kind: 'column-type', object, affects: isUsed });
  }
  if (now.isGenerated && now.default !== old?.default) {
    const sources = table.columns.map((one) => one.name);
    changes.push({ kind: 'generated-column', object, affects: (usage) => fills(usage, table.name, sources) });
  } else if (now.notNull && !old?.notNull) {
    const affects = (usage: Usage): boolean =>
      usage.updates(table.name, name) || (inserts(usage) && (now.default === null || isUsed(usage)));
    changes.push({ kind: 'not-null', object, affects });
  } else if (old && old.default !== now.default) {
    const isConstrained = table.constraints.some(({ columns }) => columns.includes(name));
    if (now.default === null || isConstrained) changes.push({ kind: 'default', object, affects: inserts });
  }
  return changes;
}

function newConstraintChanges(old: Relation | undefined, now: Relation, constraint: Constraint): Change[] {
  const { kind, columns, definition, references, probe } = constraint;
  const object = `${constraint.name} on ${now.name}`;
  const added = now.columns.filter(({ name }) => columns.includes(name) && !find(old?.columns ?? [], name));
  // The running release leaves a new column to its default, and a NULL satisfies most constraints.
  const blank = added.filter((one) => one.default === null);
  const isNumbered = added.some((one) => /^(identity|nextval\(|gen_random_uuid\()/.test(one.default ?? ''));
  const countsNulls =
    /NULLS NOT DISTINCT|MATCH FULL|COALESCE|CASE/.test(definition) ||
    blank.some(({ name }) => definition.replaceAll('"', '').includes(`${name} IS NULL`));
  const affects = (usage: Usage): boolean =>
    fills(usage, now.name, columns) || (!constraint.isValidated && usage.writes(now.name, 'update'));
  const onWrites: Change = { kind: 'new-constraint', object, affects };

  if (kind === 'check') return [{ ...onWrites, probe: blank.length === columns.length ? probe : null }];
  const isSatisfied = (blank.length > 0 && !countsNulls) || (kind === 'unique' && isNumbered);
  const changes = isSatisfied ? [] : [onWrites];
  if (references === null) return changes;
  // An ORM's UPDATE names the key too, so it counts only if it sets it.
  const removesKey = (usage: Usage): boolean =>
    (usage.writes(references.relation, 'delete') && !/ON DELETE (CASCADE|SET NULL)/.test(definition)) ||
    (usage.writes(references.relation, 'update') &&
      references.columns.some(usage.sets) &&
      !/ON UPDATE CASCADE/.test(definition));
  // The running release adds no rows to a new table or column, so only the migration's rows can be in the way.
  return [...changes, { ...onWrites, affects: removesKey, probe: added.length > 0 ? probe : null }];
}

/** The application may rely on the refusal of a duplicate, or on a cascade. */
function droppedConstraintChanges(now: Relation, after: Schema, constraint: Constraint): Change[] {
  const { kind, columns, definition, references } = constraint;
  if (kind === 'check' || columns.some((name) => !find(now.columns, name))) return [];
  if (references && !(/ON DELETE (CASCADE|SET)/.test(definition) && find(after.relations, references.relation)))
    return [];
  const affects = (usage: Usage): boolean =>
    references ? usage.writes(references.relation, 'delete') : fills(usage, now.name, columns);
  return [{ kind: 'dropped-constraint', object: `${constraint.name} on ${now.name}`, affects }];
}

function relationChanges(old: Relation, after: Schema): Change[] {
  const { name } = old;
  const now = find(after.relations, name);
  const isUsed = (usage: Usage): boolean => usage.uses('relation', name);
  const ofRelation = (kind: WarningKind, applies: boolean, affects = isUsed): Change[] =>
    applies ? [{ kind, object: name, affects }] : [];
  if (now === undefined) return ofRelation('dropped', true);

  const kept = old.columns.filter((one) => find(now.columns, one.name));
  // A query that lists columns shares its entry with one that takes or gives them by position.
  const moved = kept.filter((one, at) => now.columns[at]?.name !== one.name);
  const triggers = [...lacking(now.triggers, old.triggers), ...lacking(old.triggers, now.triggers)];
  const columnNames = new Set([...old.columns, ...now.columns].map((one) => one.name));
  return [
    ...[...columnNames].flatMap((one) => columnChanges(old, find(old.columns, one), find(now.columns, one))),
    ...ofRelation('column-order', moved.length > 0, (usage) =>
      moved.some((one) => usage.uses('column', `${name}.${one.name}`)),
    ),
    ...ofRelation('definition', old.definition !== now.definition),
    ...ofRelation('row-security', old.policies !== now.policies),
    ...ofRelation(
      'partition',
      old.children.some((one) => !now.children.includes(one)),
    ),
    ...lacking(old.constraints, now.constraints).flatMap((one) => droppedConstraintChanges(now, after, one)),
    ...triggers.map(
      (trigger): Change => ({
        kind: 'trigger',
        object: `${trigger.name} on ${name}`,
        affects: (usage) =>
          (['insert', 'update', 'delete'] as const).some(
            (one) => usage.writes(name, one) && firesOn(trigger.definition, one),
          ),
      }),
    ),
  ];
}

function typeChanges(old: Type, now: Type | undefined): Change[] {
  const affects = (usage: Usage): boolean => usage.uses('type', old.name);
  if (now === undefined) return [{ kind: 'dropped', object: old.name, affects }];
  const lost = old.labels.filter((label) => !now.labels.includes(label));
  const changes = lost.map((label): Change => ({ kind: 'enum-value', object: `'${label}' of ${old.name}`, affects }));
  const hasNewRule = now.rules.some((rule) => !old.rules.includes(rule));
  return hasNewRule ? [...changes, { kind: 'definition', object: old.name, affects }] : changes;
}

/** A driver with generated types, such as Prisma's, fails on a row with a value that it does not know. */
function newValueChanges(old: Type, before: Schema, after: Schema): Change[] {
  const labels = find(after.types, old.name)?.labels ?? [];
  const added = labels.filter((label) => !old.labels.includes(label));
  // A renamed value has its own warning.
  if (added.length === 0 || old.labels.some((label) => !labels.includes(label))) return [];

  const changeOf = (table: Relation, column: Column): Change => {
    const object = `${table.name}.${column.name}`;
    const values = column.declaration.endsWith('[]') ? identifier(column.name) : `ARRAY[${identifier(column.name)}]`;
    const hasRows = `SELECT EXISTS (SELECT FROM ${sqlNameOf(table)}
      WHERE ${values}::text[] && ARRAY[${added.map(literal).join(', ')}])`;
    const isDefault = added.some((label) => column.default?.includes(`'${label.replaceAll("'", "''")}'`));
    const affects = (usage: Usage): boolean => usage.uses('column', object) && usage.mayReturn(column.name);
    return { kind: 'new-enum-value', object, affects, probe: isDefault ? null : hasRows };
  };
  return after.relations.flatMap((table) => {
    const known = find(before.relations, table.name)?.columns ?? [];
    const columns = table.columns.filter(({ name, type }) => type === old.name && find(known, name));
    return columns.map((column) => changeOf(table, column));
  });
}

function sequenceChanges(old: Sequence, after: Schema): Change[] {
  const now = find(after.sequences, old.name);
  const object = old.name;
  if (now === undefined) {
    const hasOwner = after.relations.some(({ name, columns }) =>
      columns.some((one) => `${name}.${one.name}` === old.owner),
    );
    return old.owner === null || hasOwner ? [{ kind: 'dropped', object, affects: (usage) => usage.callsSequence }] : [];
  }
  const isSetBack = old.last !== null && (now.last === null || now.last < old.last);
  if (!isSetBack && now.max >= old.max && (now.isUsable || !old.isUsable)) return [];
  const tables = now.columns.map((column) => column.slice(0, column.lastIndexOf('.')));
  const affects = (usage: Usage): boolean => usage.callsSequence || tables.some((one) => usage.writes(one, 'insert'));
  return [{ kind: 'sequence', object, affects }];
}

export function findChanges(before: Schema, after: Schema): Change[] {
  const constraints = after.relations.flatMap((now) => {
    const old = find(before.relations, now.name);
    return lacking(now.constraints, old?.constraints ?? []).flatMap((one) => newConstraintChanges(old, now, one));
  });
  const functions = before.functions.flatMap(({ name, signature, body }): Change[] => {
    const now = find(after.functions, name);
    if (now?.signature === signature && now.body === body) return [];
    return [
      { kind: now ? 'definition' : 'dropped', object: `${name}()`, affects: (usage) => usage.uses('function', name) },
    ];
  });
  const settings = [...before.settings, ...after.settings]
    .filter((one) => before.settings.includes(one) !== after.settings.includes(one))
    .map((one): Change => ({ kind: 'setting', object: one.replace(/=.*/s, ''), affects: () => true }));
  return [
    ...before.relations.flatMap((old) => relationChanges(old, after)),
    ...constraints,
    ...before.types.flatMap((old) => typeChanges(old, find(after.types, old.name))),
    ...before.types.flatMap((old) => newValueChanges(old, before, after)),
    ...functions,
    ...before.sequences.flatMap((old) => sequenceChanges(old, after)),
    ...settings,
  ];
}
