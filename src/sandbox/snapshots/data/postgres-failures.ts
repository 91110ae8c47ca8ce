/** Words for the objects that PostgreSQL cannot restore. Viewers and webhooks get them, so they quote no row. */
import { ClusterError } from '../../../errors.ts';

/** The parts of PostgreSQL's own errors that have only names. A function may raise any other text. */
const harmless = new RegExp(
  `^(${[
    '(function|relation|type|schema|column|role|collation|text search \\w+) [^:]+ does not exist$',
    '(new row|insert or update|value for domain|null value|duplicate key) .* violates [a-z -]+ constraint( "[^"]+")?$',
    'could not create (unique index|exclusion constraint) "[^"]+"$',
    'invalid input \\w+ for \\w+ \\w+',
    'operator does not exist|permission denied|division by zero|unrecognized configuration parameter',
  ].join('|')})`,
);

export const withoutValues = (error: string): string =>
  harmless.exec(error)?.[0] ?? 'the error is not shown, because it may quote a row';

/** The first object is usually the cause of the others. */
export function unrestorable([first = '', ...others]: string[]): ClusterError {
  const more = others.length === 0 ? '' : `, and ${others.length} more`;
  const install = first.startsWith('EXTENSION ') ? "install the extension's package on the host, or " : '';
  return new ClusterError('verify-failed', `PostgreSQL cannot restore ${first}${more}`, {
    next: `${install}add --skip-failed to \`claudecluster snapshots restore\`, which restores all the rest`,
  });
}

/** A task has at most 20 notes, of limited length. */
const limits = { notes: 12, characters: 450 };

/** Tables come first, because they mean lost rows. */
export function leftOutNotes(objects: string[]): string[] {
  const rank = (object: string): number => Number(!/^(DATABASE|EXTENSION|TABLE) /.test(object));
  const groups: string[][] = [];
  for (const object of objects.toSorted((one, other) => rank(one) - rank(other))) {
    const last = groups.at(-1);
    if (last && [...last, object].join('; ').length <= limits.characters) last.push(object);
    else groups.push([object]);
  }
  const unnamed = groups.splice(limits.notes).flat().length;
  if (unnamed > 0) groups.push([`${unnamed} more objects`]);
  return groups.map((group) => `Not restored: ${group.join('; ')}.`);
}
