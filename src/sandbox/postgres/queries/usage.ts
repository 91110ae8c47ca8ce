/** Works out what a query touches, also through views, functions, triggers and cascades. Pure. */
import type { Write } from './prepare.ts';
import type { NamedObject } from './renames.ts';
import type { Dependency, Operation, Relation, Schema } from './schema.ts';
import { assignedNames, hasStar, mayReturn, namesIn } from './sql-text.ts';

export interface Usage {
  uses(kind: Dependency['kind'], name: string): boolean;
  writes(relation: string, operation: Operation): boolean;
  /** It updates the table and uses the column, or its DELETE clears the column through a foreign key. */
  updates(relation: string, column: string): boolean;
  /** Its text assigns to a column of this name. */
  sets(column: string): boolean;
  /** False only for a write that returns no column of this name, and runs no function or trigger, which may read it. */
  mayReturn(column: string): boolean;
  /** It names a sequence in a constant, which the recorded text lacks. */
  callsSequence: boolean;
}

/** null where PostgreSQL has not said it. The names in the text then count instead. */
export interface Evidence {
  text: string;
  dependencies: Dependency[] | null;
  writes: Write[] | null;
}

export const operations = ['insert', 'update', 'delete'] as const;
const insertWithoutColumns = /\binsert\s+into\s+[^\s(]+\s+(values|select|table|with|\(\s*select)\b/i;
/** As in `to_json(users.*)`. PostgreSQL records no column for it. */
export const takesWholeRow = (sql: string): boolean => /(?<!\bcount\s*)\(\s*[^\s(),]+\.\*\s*\)/i.test(sql);

/** For a trigger or a rule. The part before its action names the events. */
export const firesOn = (definition: string, operation: Operation): boolean =>
  namesIn(definition.split(/ (?:FOR EACH|DO) /)[0] ?? '').has(operation);

/** Returns the function that finds the usage of a query in this schema. */
export function createUsageFinder(schema: Schema, renamed: NamedObject[]): (evidence: Evidence) => Usage {
  const byName = <Item extends { name: string }>(items: Item[]) => new Map(items.map((one) => [one.name, one]));
  const relations = byName(schema.relations);
  const functions = byName(schema.functions);
  const types = byName(schema.types);
  const typeOfColumn = new Map<string, string>(
    schema.relations.flatMap(({ name, columns }) => columns.map((one) => [`${name}.${one.name}`, one.type] as const)),
  );
  const foreignKeys = schema.relations.flatMap((child) =>
    child.constraints.flatMap(({ references, ...key }) => (references ? { ...key, child, references } : [])),
  );

  return ({ text, dependencies, writes }) => {
    const found = new Set<string>();
    const isFirst = (key: string): boolean => !found.has(key) && Boolean(found.add(key));
    let runsCode = false;
    let callsSequence = /\b(next|curr|set)val\b/i.test(text);

    function use(kind: Dependency['kind'], name: string): void {
      if (!isFirst(`${kind} ${name}`)) return;
      if (kind === 'relation') for (const one of relations.get(name)?.dependencies ?? []) use(one.kind, one.name);
      if (kind === 'column') use('type', typeOfColumn.get(name) ?? '');
      if (kind === 'type') for (const part of types.get(name)?.parts ?? []) use('type', part);
      if (kind === 'function') useCode(functions.get(name)?.body ?? '');
    }

    function useFunctions(names: Set<string>): void {
      for (const { name, bareName } of schema.functions) if (names.has(bareName)) use('function', name);
    }

    const namedRelations = (names: Set<string>): Relation[] =>
      schema.relations.filter((one) => names.has(one.bareName));

    function useNames(code: string): void {
      const names = namesIn(code);
      const takesAll = hasStar(code) || insertWithoutColumns.test(code);
      for (const relation of namedRelations(names)) useColumns(relation, (name) => takesAll || names.has(name));
      for (const { name, bareName } of schema.types) if (names.has(bareName)) use('type', name);
      useFunctions(names);
    }

    function useColumns(relation: Relation, isUsed: (column: string) => boolean): void {
      use('relation', relation.name);
      for (const { name } of relation.columns) if (isUsed(name)) use('column', `${relation.name}.${name}`);
    }

    function writeNames(code: string): void {
      const names = namesIn(code);
      for (const { name } of namedRelations(names))
        for (const operation of operations) if (names.has(operation)) write(name, operation);
    }

    function useCode(code: string): void {
      runsCode = true;
      callsSequence ||= /\b(next|curr|set)val\b/i.test(code);
      useNames(code);
      writeNames(code);
    }

    /** A trigger's function reaches the columns of its table through NEW and OLD, or through its arguments. */
    function useTrigger(relation: Relation, definition: string): void {
      const action = definition.replace(/^.*? (?:FOR EACH|DO) /s, '');
      const called = namesIn(action);
      const bodies = schema.functions.filter(({ bareName }) => called.has(bareName)).map(({ body }) => body);
      const names = namesIn([action, ...bodies].join('\n'));
      useColumns(relation, (name) => names.has(name));
      useCode(action);
    }

    function write(name: string, operation: Operation): void {
      const relation = relations.get(name);
      if (!isFirst(`${operation} ${name}`) || relation === undefined) return;
      for (const { definition } of relation.triggers)
        if (firesOn(definition, operation)) useTrigger(relation, definition);
      if (operation === 'delete') {
        for (const { child, references, definition, columns } of foreignKeys) {
          const action = references.relation === name && /ON DELETE (CASCADE|SET)/.exec(definition)?.[1];
          if (action) write(child.name, action === 'CASCADE' ? 'delete' : 'update');
          if (action === 'SET') for (const column of columns) found.add(`cleared ${child.name}.${column}`);
        }
        return;
      }
      const expressions = [
        ...relation.columns.map((one) => one.default),
        ...relation.constraints.map((one) => one.definition),
      ];
      if (functions.size > 0) useFunctions(namesIn(expressions.join(' ')));
    }

    if (dependencies === null || takesWholeRow(text)) useNames(text);
    for (const { kind, name } of dependencies ?? []) use(kind, name);
    if (writes === null) writeNames(text);
    for (const { relation, operation } of writes ?? []) write(relation, operation);

    // If another object has taken over a former name, the text does not say which of the two the release uses.
    const names = renamed.length > 0 ? namesIn(text) : new Set();
    for (const object of renamed.filter(({ former }) => former?.some(({ name }) => names.has(name)))) {
      const table = object.kind === 'column' ? object.parent : object.name;
      for (const relation of schema.relations.filter(({ bareName }) => bareName === table)) {
        if (object.kind === 'relation') useColumns(relation, (name) => hasStar(text) || names.has(name));
        if (object.kind === 'column' && found.has(`relation ${relation.name}`))
          use('column', `${relation.name}.${object.name}`);
      }
    }

    return {
      uses: (kind, name) => found.has(`${kind} ${name}`),
      writes: (relation, operation) => found.has(`${operation} ${relation}`),
      updates: (relation, column) =>
        found.has(`update ${relation}`) &&
        ['column', 'cleared'].some((how) => found.has(`${how} ${relation}.${column}`)),
      sets: (column) => assignedNames(text).has(column),
      mayReturn: (column) => runsCode || mayReturn(text, column),
      callsSequence,
    };
  };
}
