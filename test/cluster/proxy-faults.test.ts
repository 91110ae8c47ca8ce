/** The real HAProxy in front of instances that are unhealthy, dead or crashing. No client repeats a request. */
import { once } from 'node:events';
import * as https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished as defer, describe, expect, it } from 'vitest';
import { askWorker } from '../../src/guard/proxy/control.ts';
import { reloadProxy } from '../../src/guard/proxy/store.ts';
import type { Route } from '../../src/guard/service/ports.ts';
import type { HealthCheckSpec } from '../../src/ports/services.ts';
import { longer } from '../support/longer.ts';
import { type Asked, healthz, slotRoute } from '../support/proxy.ts';
import { eventually, peerState, shop, startPair, startShop, untilWaiting } from './support/proxies.ts';

type Host = Awaited<ReturnType<typeof startShop>>;
const idle = { serves: null, isChecked: false, upstreams: {} };

/** Reports a start in the first slot, which nobody has checked yet. */
function start({ service, ports }: Host, process: Partial<Route['process']> = {}, health: HealthCheckSpec = healthz) {
  const route = slotRoute('web.1', ports, false);
  return service.route({
    ...route,
    upstreams: { ...route.upstreams, 'web.1': { port: ports[0] ?? 0, health } },
    process: { incarnation: 'one', readyMs: 600_000, isOnTrial: false, isCrashing: false, ...process },
  });
}

const isHealthy = ({ proxy }: Host) =>
  eventually(async () => (await askWorker(proxy.host, 'get weight shop.web.1.up/app')).startsWith('1'));

/** It gives up before the proxy's wait would end. */
const ask = ({ proxy }: Host, asked: Asked = {}) => proxy.ask(shop, { signal: AbortSignal.timeout(40_000), ...asked });

/** A trial is checked more often, which saves the test ten seconds. */
async function turnUnhealthy(host: Host, isOnTrial = false): Promise<void> {
  await start(host, { isOnTrial: true });
  await isHealthy(host).toBe(true);
  host.first.isHealthy = false;
  await isHealthy(host).toBe(false);
  await start(host, { isOnTrial });
}

async function expectWaitUntil(host: Host, recover: () => unknown): Promise<void> {
  await untilWaiting(host.proxy, 0);
  const answer = ask(host);
  await untilWaiting(host.proxy, 1);
  await recover();
  expect((await answer).status).toBe(200);
}

describe('an unhealthy instance', () => {
  it('is the last resort if it has been healthy, also for the next worker, but not after its restart', async () => {
    const host = await startShop();
    const { proxy, first } = host;
    await turnUnhealthy(host);
    for (const change of [() => {}, () => reloadProxy(proxy.host), () => proxy.stop().then(proxy.start)]) {
      await change();
      for (const method of ['GET', 'POST']) expect((await ask(host, { method })).body).toBe('shop 1');
    }
    await start(host, { incarnation: 'two' });
    const [requests, checks] = [first.requests.length, first.checks.length];
    await expectWaitUntil(host, async () => {
      await reloadProxy(proxy.host);
      await eventually(() => first.checks.length).toBeGreaterThan(checks + 2);
      expect(first.requests).toHaveLength(requests);
      first.isHealthy = true;
    });
    expect(proxy.log()).not.toMatch(/cannot check|runtime error/);
  });

  longer('gets its traffic back after a failed trial without waiting for a check, if it has been healthy', async () => {
    const host = await startShop();
    await start(host);
    await isHealthy(host).toBe(true);
    await host.service.route(slotRoute('web.2', host.ports, true));
    await isHealthy(host).toBe(false);
    host.first.isHealthy = false;
    await start(host);
    expect((await ask(host)).body).toBe('shop 1');
  });

  it('gets no request on trial, is shown to the guard, and requests wait for the rollback', async () => {
    const host = await startShop();
    const { service, first, ports } = host;
    await start(host, { isOnTrial: true, readyMs: 500 });
    await isHealthy(host).toBe(true);
    expect(await service.hasTakenOut?.('one')).toBe(false);
    first.isHealthy = false;
    await eventually(() => service.hasTakenOut?.('one')).toBe(true);
    expect(await service.hasTakenOut?.('earlier')).toBe(false);
    await expectWaitUntil(host, () => service.route(slotRoute('web.2', ports, true)));
    expect(first.requests).toEqual([]);
  });

  longer('comes after a healthy one on another host, and is the last resort of other hosts too', async () => {
    const { a, b } = await startPair();
    await turnUnhealthy(a);
    await reloadProxy(a.proxy.host);
    expect((await ask(a)).body).toBe('b 1');
    await turnUnhealthy(b);
    await eventually(() => peerState(a.proxy)).toMatch(/,DOWN,.*,409,/);
    expect((await ask(a)).body).toBe('a 1');
    a.first.stop();
    expect((await ask(a)).body).toBe('b 1');
    await a.service.route(idle);
    expect((await ask(a, { method: 'POST', body: 'x' })).body).toBe('b 1');
    expect(b.first.requests.at(-1)?.headers).not.toHaveProperty('x-forwarded-once');
  });
});

describe('a request does not wait', () => {
  it('after its client has left', async () => {
    const host = await startShop();
    await host.service.route(slotRoute(null, host.ports, false));
    const client = new AbortController();
    const answers = ['GET', 'POST'].map((method) => ask(host, { method, signal: client.signal }));
    await untilWaiting(host.proxy, 2);
    client.abort();
    await Promise.allSettled(answers);
    await untilWaiting(host.proxy, 0);
    expect(host.proxy.log()).not.toMatch(/runtime error/);
  });

  longer('for a trial that somebody has stopped', async () => {
    const host = await startShop();
    host.first.stop();
    await start(host, { isOnTrial: true, readyMs: 0 });
    expect((await ask(host)).status).toBe(503);
  });

  for (const kind of ['http', 'tcp', 'other-port'] as const)
    longer(`for a dead instance that nothing restarts, with the check ${kind}`, async () => {
      const host = await startShop();
      await start(
        host,
        {},
        kind === 'tcp' ? { kind } : { ...healthz, port: kind === 'http' ? null : host.second.port },
      );
      expect((await ask(host)).status).toBe(200);
      host.first.stop();
      expect((await ask(host)).status).toBe(503);
      await host.first.start();
      await eventually(async () => (await ask(host)).status).toBe(200);
    });

  longer('for a start that has used up its time', async () => {
    const host = await startShop();
    host.first.isHealthy = false;
    await start(host, { readyMs: 500 });
    expect([(await ask(host)).status, host.first.requests]).toEqual([503, []]);
  });

  longer('for a crash loop, unless its previous start became healthy', async () => {
    const host = await startShop();
    host.first.stop();
    await start(host, { isCrashing: true });
    await expectWaitUntil(host, host.first.start);
    host.first.stop();
    await start(host, { incarnation: 'two', isCrashing: true });
    const answer = ask(host);
    await untilWaiting(host.proxy, 1);
    await start(host, { incarnation: 'three', isCrashing: true });
    expect((await answer).status).toBe(503);
  });
});

longer('a forwarded request outlasts a slow handshake, as when a move releases all that it has held', async () => {
  const { a, b } = await startPair();
  await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
  await a.service.route(idle);
  b.proxy.signal('SIGSTOP');
  const answer = ask(a, { method: 'POST', body: 'x' });
  await sleep(3_000);
  b.proxy.signal('SIGCONT');
  expect((await answer).status).toBe(200);
});

describe("the proxy's checks", () => {
  longer('of a healthy, committed instance are 10 s apart, also across a reload', async () => {
    const host = await startShop();
    const beganMs = performance.now();
    await start(host);
    await isHealthy(host).toBe(true);
    const next = once(host.first.server, 'connection');
    await reloadProxy(host.proxy.host);
    await next;
    // A busy machine only makes this longer.
    expect(performance.now() - beganMs).toBeGreaterThan(10_000);
  });

  longer('slow down while an instance is out', async () => {
    const host = await startShop();
    await turnUnhealthy(host);
    const [beganMs, checks] = [performance.now(), host.first.checks.length];
    await eventually(() => host.first.checks.length).toBeGreaterThan(checks + 1);
    expect(performance.now() - beganMs).toBeGreaterThan(3_000);
  });

  longer('take a 429 for no failure, but for no proof of a new release', async () => {
    const host = await startShop();
    const { first, proxy } = host;
    Object.assign(first, { isHealthy: false, unhealthyStatus: 429 });
    await start(host, { isOnTrial: true });
    await eventually(() => first.checks.length).toBeGreaterThan(2);
    await expectWaitUntil(host, () => start(host, { incarnation: 'two' }));
    await start(host, { incarnation: 'two', isOnTrial: true });
    first.checks.length = 0;
    await eventually(() => first.checks.length).toBeGreaterThan(3);
    expect(proxy.log()).not.toContain('health checks');
  });
});

describe('a GET that gets no response is delivered twice, and then gets a 502', () => {
  const deliveries = (...hosts: Host[]) =>
    hosts.map(({ first }) => first.requests.splice(0).filter(({ url }) => url === '/crash').length);

  it('on a new or a reused connection, here or on another host', async () => {
    const { a, b } = await startPair();
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    const agent = new https.Agent({ keepAlive: true });
    defer(() => agent.destroy());
    for (const here of [2, 0]) {
      for (const asked of [{}, { agent }]) {
        for (const _ of [1, 2]) await ask(a, asked);
        expect((await ask(a, { ...asked, path: '/crash' })).status).toBe(502);
        expect(deliveries(a, b)).toEqual([here, 2 - here]);
      }
      await a.service.route(idle);
    }
  });

  longer('if it ends the first process', async () => {
    const { a, b } = await startPair();
    await eventually(() => peerState(a.proxy)).toMatch(/,UP,.*L7OK/);
    a.first.server.on('request', ({ url }) => url === '/crash' && a.first.stop());
    expect((await ask(a, { path: '/crash' })).status).toBe(502);
    expect(deliveries(a, b)).toEqual([1, 1]);
  });
});

longer('the repetition of a GET leaves a dying process time to close its port', async () => {
  const host = await startShop();
  const atMs: number[] = [];
  host.first.server.on('request', ({ url }) => url === '/crash' && atMs.push(performance.now()));
  await ask(host, { path: '/crash' });
  expect((atMs[1] ?? 0) - (atMs[0] ?? 0)).toBeGreaterThan(150);
});
