import { expect, it, vi } from 'vitest';
import { fakeServiceDetail, fakeServices, fakeServiceView, fakeTopView } from '../../client/testing/services.ts';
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
  expect((await top(['shop'])).out()).toBe(`2026-02-17 14:55Z to 15:00Z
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

it('top leads to a service whose sessions wait for a lock, although another one is busier', async () => {
  const { details: _, ...view } = fakeTopView();
  const services = view.services.flatMap((shop) => [shop, { ...shop, service: 'blog', lockWaits: 3 }]);
  expect((await top([], { ...view, services })).out()).toContain(`
! 3 sessions of blog wait for a lock now
For pages, queries and locks: claudecluster top blog
`);
  expect((await top([], view)).out()).toMatch(/\n\nFor pages, queries and locks: claudecluster top shop\n$/);
});

it('top tells a viewer that a session waits for a lock, and a reader of the log only who holds it', async () => {
  const services = fakeTopView().services.map((shop) => ({ ...shop, lockWaits: 1 }));
  const { details: _, ...ofViewer } = fakeTopView({ services });
  expect((await top(['shop'], ofViewer)).out()).toContain(`
! 1 session of shop waits for a lock now
Pages and queries need the right to read logs.
`);
  expect((await top(['shop'], fakeTopView({ services }))).out()).not.toContain('for a lock now');
});

it('top remarks on a database that is quiet, crowded or stopped', async () => {
  const { details = expect.unreachable() } = fakeTopView();
  const change = {
    queriesFrom: '2026-02-17T09:30:00.000Z',
    connections: [{ nodeId: 'n1', used: 96, max: 97 }],
    problems: [{ nodeId: 'n2', why: 'PostgreSQL is not running' }],
  };
  expect((await top(['shop'], fakeTopView({ details: { ...details, ...change } }))).out()).toContain(`
The database was quiet, so its queries count from 2026-02-17 09:30Z.
The database on n1 has 96 of 97 connections in use.
No recent queries from n2: PostgreSQL is not running.
`);
});

it.each([
  ['status', 'If a service is slow, run: claudecluster top\n'],
  ['services show shop', 'If it is slow, run: claudecluster top shop\n'],
  ['status --json', ''],
  ['status --check', ''],
  ['services show shop --json', ''],
])('`%s` leads to top only on standard error, and only for people', async (command, remark) => {
  const services = fakeServices({ list: async () => [fakeServiceView()] });
  const { out, err } = await run(command.split(' '), fakeWorld(fakeSession({}, { services })));
  expect(err()).toBe(remark);
  expect(out()).not.toContain('claudecluster top');
});

it('nothing leads to top before the first deployment', async () => {
  const created = fakeServiceDetail({ release: null, nodes: [] });
  const services = fakeServices({ list: async () => [created], show: async () => created });
  for (const command of [['status'], ['services', 'show', 'shop']])
    expect((await run(command, fakeWorld(fakeSession({}, { services })))).err()).toBe('');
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
