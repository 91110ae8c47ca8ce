import { expect, it } from 'vitest';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { pagesReportOf } from './result.ts';

function noteAfter(statuses: number[], changes: object = {}, outcome = 'committed'): string | undefined {
  const after = statuses.map((status, at) => ({ nodeId: `h${at}`, results: [{ status, end: 'whole' }] }));
  const deployment = { isFirst: true, settings: { checksPortOnly: true }, pages: { paths: ['/'], after }, ...changes };
  const record = { service: 'shop', outcome, target: {}, tasks: [], deployment };
  return pagesReportOf(record as unknown as UpdateRecord).healthNote;
}

it('a new image without `health` gets the line for / if every host answered it with 2xx', () => {
  expect(noteAfter([200, 204])).toContain('`health: /`');
});

it.each([[[302]], [[200, 404]], [[]]])('a new image without `health` is asked for a path after %j', (statuses) => {
  expect(noteAfter(statuses)).toContain('Set `health` to a path');
});

it('the note about `health` is absent with that field, after a failure, and in later deployments', () => {
  expect(noteAfter([200], { settings: {} })).toBeUndefined();
  expect(noteAfter([200], {}, 'reverted')).toBeUndefined();
  expect(noteAfter([200], { isFirst: false })).toBeUndefined();
});
