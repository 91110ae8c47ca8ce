import { join } from 'node:path';
import { expect, it } from 'vitest';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../../test/support/temp.ts';
import { switchLink } from '../../../base/files.ts';
import { createServiceBase } from '../../../services/base-directory.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { createPagesCommand } from './serving-pages.ts';
import type { SmokeDeps } from './smoke.ts';

it('a host reports a page that has timed out while it still repeats the request', async () => {
  const own = tempDir('pages');
  const base = join(own, 'shop');
  createServiceBase(base);
  const release = addServiceRelease(base, { v: 2, domain: ['shop.test'], port: null });
  const host = {
    baseOf: () => base,
    process: () => ({ state: 'running', startedAtMs: 0, release, incarnation: 'old', port: 1 }),
    beside: () => null,
    listener: async () => ({ owner: 'service' }),
  } as unknown as ServiceHost;
  const clock = steppedClock();
  const stalled = { status: null, end: 'stalled' } as const;
  const requestPage: SmokeDeps['requestPage'] = ({ timeoutMs }) => clock.sleep(timeoutMs).then(() => stalled);
  const command = createPagesCommand({ own, bootId: 'b', clock, host, requestPage });
  const poll = () => command('shop', { id: 'd1', withinMs: 60_000, pages: [{ page: '/', patient: true }] });
  await Promise.all([poll(), clock.pass(11_000)]);
  const [found] = await Promise.all([poll(), clock.pass(1_000)]);
  expect(found).toEqual({ release, results: [stalled], done: false });
});

it('after a rollback, the pages are those of the previous release, although the failed one still runs at first', async () => {
  const own = tempDir('pages');
  const base = join(own, 'shop');
  createServiceBase(base);
  const [previous = '', failed] = ['1.0.0', '2.0.0'].map((version) =>
    addServiceRelease(base, { v: 2, version, domain: ['shop.test'], port: null }),
  );
  switchLink(join(base, 'dist'), `releases/${previous}`);
  let process = { state: 'running', startedAtMs: 0, release: failed, trialId: 't1', incarnation: 'a', port: 1 };
  const listener = async () => ({ owner: 'service' });
  const host = { baseOf: () => base, process: () => process, beside: () => null, listener } as unknown as ServiceHost;
  const clock = steppedClock();
  const page = { status: 200, end: 'whole' } as const;
  const command = createPagesCommand({ own, bootId: 'b', clock, host, requestPage: async () => page });
  const poll = () => command('shop', { id: 'd1', withinMs: 60_000, pages: [{ page: '/', patient: false }] });
  expect(await poll()).toMatchObject({ results: [], done: false });
  process = { ...process, release: previous, trialId: '', incarnation: 'b' };
  expect(await poll()).toEqual({ release: previous, results: [page], done: true });
});
