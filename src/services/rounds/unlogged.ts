/** The names of PostgreSQL's unlogged tables, which a round records so that a plan can warn of them. Builtins only. */
import { type Check, matches } from '../../release/service-spec.ts';
import { listOf } from '../site.ts';

const shownMax = 10;
/** The last one only shows that there are more. */
export const unloggedMax = shownMax + 1;

export const isUnloggedList: Check = listOf(unloggedMax, matches(/^\P{C}{1,200}$/u));

/** @param verbs for one table and for several */
export function unloggedText(names: string[], verbs: [string, string]): string {
  const shown = names.slice(0, shownMax).join(', ') + (names.length > shownMax ? ' and others' : '');
  const subject = names.length === 1 ? `table ${shown} ${verbs[0]}` : `tables ${shown} ${verbs[1]}`;
  return `unlogged ${subject} empty, as after a crash of PostgreSQL. Only snapshots save such rows`;
}
