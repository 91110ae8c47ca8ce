import type { ServerResponse } from 'node:http';
import { expect, it, vi } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { fakeStatus } from '../../client/testing/documents.ts';
import { fakeServiceView, fakeTrafficView } from '../../client/testing/services.ts';
import { fakeSession } from '../../client/testing/world.ts';
import { ClusterError } from '../../errors.ts';
import { createLiveFeed, createSharedFeeds } from './live-feed.ts';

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
      { page: 'cluster' },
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

function overview() {
  const clock = steppedClock();
  const { client, response, output } = person();
  client.services.list = async () => [fakeServiceView()];
  const traffic = vi.spyOn(client.services, 'traffic').mockResolvedValue([fakeTrafficView()]);
  const live = createLiveFeed(client, clock);
  void live.run(new AbortController().signal);
  /** Returns the function that closes the tab. */
  const look = (page: 'overview' | 'cluster'): (() => void) => {
    const once = vi.fn();
    live.follow({ ...response, once } as never, { page }, (polled) => {
      const list = polled instanceof Error ? polled : polled.services.list;
      return { figures: list instanceof Error ? list.message : `${list?.traffic.value?.length ?? 0} views` };
    });
    return once.mock.calls[0]?.[1];
  };
  return { clock, traffic, look, output };
}

it('the page asks for figures only while somebody looks at services', async () => {
  const { clock, traffic, look } = overview();
  look('cluster');
  await clock.pass(10_000);
  expect(traffic).not.toHaveBeenCalled();
  const leave = look('overview');
  await clock.pass(10_000);
  expect(traffic).toHaveBeenCalled();
  leave();
  traffic.mockClear();
  await clock.pass(60_000);
  expect(traffic).not.toHaveBeenCalled();
});

it('the page keeps updating while a request for figures hangs, and drops the old ones', async () => {
  const { clock, traffic, look, output } = overview();
  look('overview');
  await clock.pass(4_000);
  traffic.mockImplementation(() => new Promise(() => undefined));
  for (let second = 0; second < 45; second += 1) await clock.pass(1_000);
  expect(output.filter((text) => text.endsWith('views'))).toEqual(['1 views', '0 views']);
});
