/** The words for a rehearsal's warnings, in the plan and in the service's log. */
import type { QueryWarning, WarningKind } from '../ports/rehearsal.ts';

const phrases: Record<WarningKind, (object: string) => string> = {
  dropped: (object) => `${object} is dropped or renamed`,
  'column-type': (object) => `${object} gets another type`,
  'longer-text': (object) =>
    `${object} allows a longer text (only a prepared query or a function that has cached its type fails, until it is prepared again)`,
  'column-order': (object) => `the columns of ${object} get another order`,
  'generated-column': (object) => `${object} gets an expression that each write computes`,
  'not-null': (object) => `${object} becomes NOT NULL`,
  default: (object) => `${object} loses or changes its default`,
  'enum-value': (object) => `the value ${object} is dropped or renamed`,
  'new-enum-value': (object) => `${object} gets rows with a new value of its enum (add the value one release earlier)`,
  'new-constraint': (object) => `the new constraint ${object} may refuse writes`,
  'dropped-constraint': (object) => `the constraint ${object} is dropped or changed`,
  trigger: (object) => `the trigger or rule ${object} is added, changed or dropped`,
  definition: (object) => `${object} gets another definition`,
  'row-security': (object) => `the row security of ${object} changes`,
  privilege: (object) => `a privilege on ${object} is revoked`,
  partition: (object) => `${object} loses a partition`,
  sequence: (object) => `the sequence ${object} is set back or restricted`,
  setting: (object) => `the setting ${object} changes for new connections`,
};

export const describeChange = ({ kind, object }: Pick<QueryWarning, 'kind' | 'object'>): string =>
  Object.hasOwn(phrases, kind) ? phrases[kind as WarningKind](object) : `${object} changes (${kind})`;
