/** import.test.ts loads large objects with the installed PostgreSQL, which may be older than 17. */
import { expect, it } from 'vitest';
import { tableOfContents } from './custom-format.ts';

it('the statements that create large objects get no type that pg_restore 17 reads as a list of oids', () => {
  const object = { id: 1, name: '101..102', schema: '', owner: 'app', hasRows: false, copy: '' };
  const definition = "SELECT pg_catalog.lo_create('101');";
  const contentsWith = (type: string): string => tableOfContents([{ ...object, type, definition }], '17.2');
  expect(contentsWith('BLOB METADATA')).toBe(contentsWith('BLOB'));
});
