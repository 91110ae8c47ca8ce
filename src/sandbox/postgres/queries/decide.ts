/** Decides which of the queries that a change affects must fail, whatever their constants are. */
import type { Client } from '../load/client.ts';
import { type Firing, findCertainCode } from './function-code.ts';
import { type Attempt, planEach, violatesConstraint, type Write } from './prepare.ts';
import { findProofs, type Proof } from './proofs.ts';
import { missingIn } from './renames.ts';
import { type Dependency, find, type Routine, type Schema, sqlNameOf } from './schema.ts';
import { namesIn } from './sql-text.ts';
import { firesOn } from './usage.ts';

export interface Suspect {
  text: string;
  dependencies: Dependency[];
  /** On the migrated database. */
  attempt: Attempt;
  /** PostgreSQL got NULL in place of each parameter. */
  hasNulls: boolean;
}

/** A function that a query surely calls. */
interface Call {
  routine: Routine;
  /** null unless a trigger calls it. */
  firing: Firing | null;
  isNewTrigger: boolean;
}

const namesOf = (dependencies: Dependency[], kind: Dependency['kind']): string[] =>
  dependencies.filter((one) => one.kind === kind).map(({ name }) => name);

/** The plan shows neither what a MERGE inserts, nor which of its NULLs we have put in. The used columns do. */
function writesOf({ text, dependencies, attempt, hasNulls }: Suspect, after: Schema): Write[] {
  if (attempt.reached !== 'planned') return [];
  const used = namesOf(dependencies, 'column');
  const actions = namesIn(text);
  return attempt.writes.flatMap((write) => {
    if (write.isMerge && !actions.has(write.operation)) return [];
    if (write.operation !== 'insert' || !(write.isMerge || hasNulls)) return write;
    const table = find(after.relations, write.relation);
    const values: string[] = [];
    const isNamed = namesOf(dependencies, 'relation').includes(write.relation);
    const omitted = (table?.columns ?? []).filter(({ name }) => isNamed && !used.includes(`${write.relation}.${name}`));
    // PostgreSQL records no dependency on the columns that a MERGE fills.
    const isKnown = (name: string): boolean => !write.isMerge || (/\binsert\s*\(/i.test(text) && !actions.has(name));
    for (const column of omitted) if (isKnown(column.name)) values[column.number - 1] = column.default ?? 'NULL';
    return { ...write, values };
  });
}

/** A trigger with a condition or a list of columns may not fire. */
function findCalls(dependencies: Dependency[], writes: Write[], before: Schema, after: Schema): Call[] {
  const named = namesOf(dependencies, 'function').flatMap((name) => find(after.functions, name) ?? []);
  const ofTriggers = writes.flatMap(({ relation, operation }) => {
    const table = find(after.relations, relation);
    return (table?.triggers ?? []).flatMap(({ definition }) => {
      const [, on, called] = / ON (.*?) (?:.* )?FOR EACH \w+ EXECUTE FUNCTION (.*?)\(/s.exec(definition) ?? [];
      const isCertain = firesOn(definition, operation) && !(operation === 'update' && / UPDATE OF /.test(definition));
      const routine = find(after.functions, (called ?? '').replaceAll('"', '').replace(/^public\./, ''));
      const isOwn = table !== undefined && namesIn(on ?? '').has(table.bareName);
      const isNewTrigger = !find(before.relations, relation)?.triggers.some((one) => one.definition === definition);
      if (routine === undefined || !isOwn || !isCertain) return [];
      return { routine, firing: { rowType: sqlNameOf(table), operation }, isNewTrigger };
    });
  });
  return [...named.map((routine) => ({ routine, firing: null, isNewTrigger: false })), ...ofTriggers];
}

/** The error of a text that never planned counts only if it names what the migration has removed. */
export function missesDropped(error: string, before: Schema, after: Schema): boolean {
  const { kind, name } = missingIn(error) ?? {};
  const isGone = (objects: (schema: Schema) => { name: string; bareName: string }[]): boolean =>
    objects(before).some((one) => one.bareName === name && !find(objects(after), one.name));
  if (kind === 'relation') return isGone(({ relations }) => relations);
  if (kind === 'function') return isGone(({ functions }) => functions);
  if (kind === 'type') return isGone(({ types }) => types);
  const hasColumn = (schema: Schema, table: string): boolean =>
    find(find(schema.relations, table)?.columns ?? [], name ?? '') !== undefined;
  return (
    kind === 'column' && before.relations.some((one) => hasColumn(before, one.name) && !hasColumn(after, one.name))
  );
}

async function proveCall(
  database: Client,
  before: Schema,
  after: Schema,
  { routine, firing, isNewTrigger }: Call,
): Promise<Proof[]> {
  const { statements, raises } = findCertainCode(routine, firing);
  const attempts = await planEach(database, statements);
  const proofs = attempts.flatMap((attempt, at): Proof[] => {
    if (attempt.reached !== 'planned') return missesDropped(attempt.error, before, after) ? [attempt] : [];
    // Other policies and rights apply to a function that runs as another role.
    if (routine.runsAsOther) return [];
    const writes = attempt.writes.filter(({ isMerge }) => !isMerge);
    return findProofs(before, after, { text: statements[at] ?? '', relations: [], writes });
  });
  // A query that has succeeded beside such a function does not reach it.
  const old = find(before.functions, routine.name);
  const raisedBefore = !isNewTrigger && old !== undefined && findCertainCode(old, firing).raises;
  if (raises && !raisedBefore) proofs.push({ error: 'every call raises an error' });
  return proofs.map(({ error, trial }) => ({ error: `in ${routine.name}(), ${error}`, ...(trial && { trial }) }));
}

/** Returns the error of each query that must fail, by its text. It executes none of them. Throws ClusterError. */
export async function decide(
  database: Client,
  before: Schema,
  after: Schema,
  suspects: Suspect[],
): Promise<Map<string, string>> {
  const proofsOfCalls = new Map<string, Proof[]>();
  const found = new Map<string, Proof[]>();
  for (const suspect of suspects) {
    const { text, dependencies } = suspect;
    const writes = writesOf(suspect, after);
    const proofs = findProofs(before, after, { text, relations: namesOf(dependencies, 'relation'), writes });
    for (const call of findCalls(dependencies, writes, before, after)) {
      const key = JSON.stringify([call.routine.name, call.firing, call.isNewTrigger]);
      const ofCall = proofsOfCalls.get(key) ?? (await proveCall(database, before, after, call));
      proofsOfCalls.set(key, ofCall);
      proofs.push(...ofCall);
    }
    found.set(text, proofs);
  }

  const trials = [...new Set([...found.values()].flat().flatMap(({ trial }) => trial ?? []))];
  const results = await violatesConstraint(database, trials);
  const holds = ({ trial }: Proof): boolean => trial === undefined || results[trials.indexOf(trial)] === true;
  const errors = new Map<string, string>();
  for (const [text, proofs] of found) {
    const proof = proofs.find(holds);
    if (proof) errors.set(text, proof.error);
  }
  return errors;
}
