import type { ServerResponse } from 'node:http';
import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { fakeStatus } from '../../client/testing/documents.ts';
import { fakeSession } from '../../client/testing/world.ts';
import { ClusterError } from '../../errors.ts';
import { createSharedFeeds } from './live-feed.ts';

/** A user of the page, with the number of requests that used this user's certificate. */
function person() {
  const about = { asked: 0, isRevoked: false };
  const client = fakeSession({
    status: async () => {
      about.asked += 1;
      if (about.isRevoked) throw new ClusterError('denied', 'revoked');
      return fakeStatus();
    },
  });
  const output: string[] = [];
  const write = (text: string): void => void output.push(text);
  const response = { write, end: write, once: () => undefined, writableNeedDrain: false } as unknown as ServerResponse;
  return { client, about, output, response };
}

it('users of one role share a poller, which continues for the others when one user is revoked', async () => {
  const clock = steppedClock();
  const feeds = createSharedFeeds(clock);
  const [ann, bob] = [person(), person()];
  for (const { client, response, about } of [ann, bob]) {
    const { live } = feeds.join('deployer', client);
    live.follow(
      response,
      () => ({ now: 'part\n' }),
      () => about.isRevoked,
    );
  }
  await clock.pass(10_000);
  expect([ann.about.asked > 2, bob.about.asked]).toEqual([true, 0]);
  expect([ann.output[0], bob.output[0]]).toEqual(['part\n', 'part\n']);
  ann.about.isRevoked = true;
  await clock.pass(10_000);
  expect(bob.about.asked).toBeGreaterThan(1);
  expect(ann.output.at(-1)).toContain('event: over');
  expect(feeds.join('viewer', bob.client).live, 'a role with fewer permissions').not.toBe(
    feeds.join('deployer', bob.client).live,
  );
});
