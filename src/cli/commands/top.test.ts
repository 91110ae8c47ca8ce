import { expect, it, vi } from 'vitest';
import { fakeServices, fakeTopView } from '../../client/testing/services.ts';
import type { TopView } from '../../ports/top.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

async function top(args: string[], view: TopView = fakeTopView()) {
  const ask = vi.fn(async () => view);
  return {
    ask,
    ...(await run(['top', ...args], fakeWorld(fakeSession({}, { services: fakeServices({ top: ask }) })))),
  };
}

it('top of a service shows its processes, pages, queries and locks', async () => {
  expect((await top(['shop'])).out()).toBe(`2026-02-17 14:55 to 15:00 UTC
n1  cpu 96 % of 2 cores, memory 71 %, disk 42 %

PROCESS   CPU   CORES  PEAK           MEMORY
postgres  81 %  1.62   82 % at 14:58  240.0 MB
web       12 %  0.24   13 % at 14:58  188.0 MB

PAGE             REQUESTS  P95   TIME
GET /orders/:id  1,204     4.7s  81 %

CALLS  MEAN  TIME  QUERY
1,204  3.9s  97 %  SELECT * FROM items WHERE order_id = $1

! Session 812 holds a lock (idle in transaction, for 1m 35s). Its last query: LOCK TABLE carts
  SESSIONS  LONGEST  WAITING NOW
  3         12.0s    DELETE FROM carts WHERE id = ?
  to end it: claudecluster run shop --outside -- psql -c 'SELECT pg_terminate_backend(812)'
`);
});

it('top without a name compares the services, and names the hosts that it lacks', async () => {
  const { out, ask } = await top([], fakeTopView({ silent: [{ nodeId: 'n2', why: 'it is offline' }] }));
  expect(ask).toHaveBeenCalledWith({});
  expect(out()).toMatch(/^shop +93 %.*1,204.*^claudecluster +1 %.*^No figures from n2: it is offline/ms);
});

it('top takes ages and times, and names the option that it cannot read', async () => {
  const { ask } = await top(['shop', '--env', 'staging', '--since', '2026-02-17 03:00', '--until', '8h']);
  expect(ask).toHaveBeenCalledWith({
    service: 'shop-staging',
    since: { kind: 'time', at: '2026-02-17T03:00:00.000Z' },
    until: { kind: 'age', ageMs: 8 * 3_600_000 },
  });
  expect((await top(['--since', '30'])).err()).toContain('the value of --since is a number without a unit');
});
