import { describe, expect, it, vi } from 'vitest';
import { certificateCluster } from '../../../../test/support/certificate-leader.ts';
import { fakeCertificatePorts, fakeChain } from '../../../../test/support/fake-certificates.ts';
import { steppedClock } from '../../../../test/support/stepped-clock.ts';
import { keys } from '../../../base/store-keys.ts';
import { type Acme, AcmeError, type CertificatePorts } from '../../../ports/certificates.ts';
import { dayMs, minuteMs } from './plan-certificate.ts';

const domain = 'shop.dev';

async function start(changes: Partial<CertificatePorts> = {}) {
  const clock = steppedClock();
  const wallMs = (): number => Date.parse(clock.wallIso());
  const ca = {
    createOrder: vi.fn<Acme['createOrder']>(async () => 'order'),
    findOrder: async () => null,
    readOrder: async () => ({ next: 'download' as const, url: 'chain' }),
    answer: async () => undefined,
    finalize: async () => null,
    download: async () => fakeChain({ name: domain, fromMs: wallMs(), untilMs: wallMs() + 90 * dayMs, serial: 1 }),
    renewalWindow: vi.fn<Acme['renewalWindow']>(async () => null),
  };
  const ports = {
    ...fakeCertificatePorts(clock),
    defaultDirectory: 'https://ca.example/dir',
    acme: () => ca,
    ...changes,
  };
  const cluster = await certificateCluster(clock, () => ports);
  const leader = cluster.elect();
  const round = async (afterMs: number, ...domains: string[]): Promise<void> => {
    await clock.pass(afterMs);
    leader.tend(...domains);
    await clock.pass(0);
  };
  const idOf = async (name = domain) => (await cluster.recordOf(name)).certificate?.id;
  const types = async () => (await cluster.notifications()).map(({ type }) => type);
  return { ...cluster, ...leader, ca, ports, wallMs, round, idOf, types };
}

it('a local name gets a certificate without DNS or ACME, and another one if its key is lost', async () => {
  const checkDomain = vi.fn();
  const { round, idOf, keyOf, certificates, ca } = await start({ checkDomain });
  await round(0, 'shop.test');
  expect(await keyOf('shop.test')).toBe('key of shop.test');
  const first = await idOf('shop.test');
  certificates.reportLost('shop.test', 'an older one');
  await round(1, 'shop.test');
  expect(await idOf('shop.test')).toBe(first);
  certificates.reportLost('shop.test', first ?? '');
  await round(1, 'shop.test');
  expect(await idOf('shop.test')).not.toBe(first);
  expect([checkDomain.mock.calls, ca.createOrder.mock.calls]).toEqual([[], []]);
});

it('without a default CA, as in `dev up`, neither DNS nor a CA is asked', async () => {
  const [checkDomain, acme] = [vi.fn(), vi.fn()];
  const { round, certificates } = await start({ defaultDirectory: null, checkDomain, acme });
  await round(0, domain);
  expect((await certificates.view()).of('shop', domain).problem?.next).toContain('--directory');
  expect([checkDomain.mock.calls, acme.mock.calls]).toEqual([[], []]);
});

it('unreadable settings do not lead to the default CA', async () => {
  const { round, memory, ca, logged } = await start();
  memory.put(keys.domains.settings, '{');
  await round(0, domain);
  expect(ca.createOrder).not.toHaveBeenCalled();
  expect(logged.join()).toContain('the settings of certificates cannot be read');
});

it('the CA can bring a renewal forward, and the order names the certificate that it replaces', async () => {
  const { round, idOf, ca, wallMs } = await start();
  await round(0, domain);
  const first = await idOf();
  ca.renewalWindow.mockResolvedValueOnce({ startMs: wallMs(), endMs: wallMs() + 1, retryAfterMs: null });
  await round(dayMs, domain);
  expect(await idOf()).not.toBe(first);
  expect(ca.createOrder.mock.calls).toEqual([
    [domain, null],
    [domain, first],
  ]);
});

it("a failing renewal keeps the certificate, honours the CA's Retry-After, and is notified with its end", async () => {
  const { round, idOf, ca, types, certificates, epoch } = await start();
  await round(0, domain);
  const first = await idOf();
  ca.createOrder.mockRejectedValueOnce(new AcmeError('unavailable', 'rateLimited', dayMs));
  await round(60 * dayMs, domain);
  await round(60 * minuteMs, domain);
  await expect(certificates.change({ do: 'renew', service: 'shop', domain }, epoch)).rejects.toThrow(
    'no request before',
  );
  expect([await idOf(), await types(), ca.createOrder.mock.calls.length]).toEqual([first, ['domain.failing'], 2]);
  await round(dayMs, domain);
  expect(await types()).toEqual(['domain.failing', 'domain.recovered']);
});

it('the waits after refused orders grow although the check passes in between', async () => {
  const { round, ca } = await start();
  ca.createOrder.mockRejectedValue(new AcmeError('refused', 'caa: forbidden'));
  for (const minutes of [0, 2, 7]) await round(minutes * minuteMs, domain);
  expect(ca.createOrder).toHaveBeenCalledTimes(2);
});

it('a domain that returns within a week gets its certificate back, and an old one is deleted', async () => {
  const { round, idOf, ca } = await start();
  await round(0, domain);
  await round(1);
  await round(7 * dayMs, domain);
  expect(ca.createOrder).toHaveBeenCalledOnce();
  await round(1);
  await round(8 * dayMs);
  expect(await idOf()).toBeUndefined();
});

it('a former leader stores nothing, also if it is replaced in the middle of a step', async () => {
  const { round, ports, elect, recordOf, ca, certificates, epoch } = await start();
  ports.checkDomain = async () => {
    elect();
    return [];
  };
  await round(0, domain);
  expect((await recordOf(domain)).order).toBeUndefined();
  expect(ca.createOrder).not.toHaveBeenCalled();
  await expect(certificates.issuePeer('h1', '', epoch)).rejects.toMatchObject({ code: 'stale-epoch' });
});

it('a CA whose key the voters have lost is replaced, with a notification', async () => {
  const { certificates, epoch, ports, types } = await start();
  const issue = async () => (await certificates.issuePeer('h1', '', epoch)).ca;
  const [first, second] = await Promise.all([issue(), issue()]);
  expect([second, await types()]).toEqual([first, []]);
  ports.vault.open = () => null;
  expect(await issue()).not.toBe(first);
  expect(await types()).toEqual(['domain.key-replaced']);
});

it("a user's own certificate is never renewed, and is served until an automatic one replaces it", async () => {
  const { round, idOf, ca, certificates, epoch, wallMs, types } = await start();
  const name = { service: 'shop', domain };
  const chain = fakeChain({ name: domain, fromMs: wallMs(), untilMs: wallMs() + 90 * dayMs, serial: 7 });
  await certificates.change({ do: 'import', ...name, chain, key: { name: 'key', box: '', keys: {} } }, epoch);
  const imported = await idOf();
  await round(70 * dayMs, domain);
  await expect(certificates.change({ do: 'renew', ...name }, epoch)).rejects.toThrow('of your own');
  expect([await types(), ca.createOrder.mock.calls]).toEqual([['domain.expiring'], []]);
  await certificates.change({ do: 'forget', ...name }, epoch);
  expect(await idOf()).toBe(imported);
  await round(1, domain);
  expect(ca.createOrder.mock.calls).toEqual([[domain, null]]);
  expect(await types()).toEqual(['domain.expiring', 'domain.recovered']);
});

describe('a failing check', () => {
  const failing = (isCertain: boolean) => async () => [{ text: 'no token', isCertain }];
  const refused = new AcmeError('refused', 'caa: forbidden');

  it('does not delay a renewal, which is repeated like any refused order', async () => {
    const { round, idOf, ports, ca, certificates } = await start();
    await round(0, domain);
    const first = await idOf();
    ports.checkDomain = failing(true);
    ca.createOrder.mockRejectedValueOnce(refused);
    await round(60 * dayMs, domain);
    await round(minuteMs, domain);
    expect([await idOf(), ca.createOrder.mock.calls.length]).toEqual([first, 2]);
    await round(minuteMs, domain);
    expect(await idOf()).not.toBe(first);
    expect((await certificates.view()).of('shop', domain)).toMatchObject({
      state: 'valid',
      dns: { state: 'unchecked' },
    });
  });

  it('is no longer shown once the first order runs, so that `deploy` waits for a slow CA', async () => {
    const { round, ports, ca, certificates } = await start({ checkDomain: failing(true) });
    await round(0, domain);
    ports.checkDomain = async () => [];
    ca.createOrder.mockReturnValue(new Promise(() => undefined));
    await round(minuteMs, domain);
    expect((await certificates.view()).of('shop', domain)).toMatchObject({ state: 'pending', problem: null });
  });

  it('does not keep a certificate expired', async () => {
    const { round, ports, ca } = await start();
    await round(0, domain);
    ports.checkDomain = failing(true);
    await round(100 * dayMs, domain);
    expect(ca.createOrder).toHaveBeenCalledTimes(2);
  });

  it('does not delay the first certificate if it is uncertain, as behind NAT', async () => {
    const { round, idOf } = await start({ checkDomain: failing(false) });
    await round(0, domain);
    expect(await idOf()).toBeDefined();
  });

  it.each([true, false])('says nothing about DNS while a host lacks its proxy (certain: %s)', async (isCertain) => {
    const { round, ca, ports, proxies, certificates } = await start({ checkDomain: failing(isCertain) });
    const view = async () => (await certificates.view()).of('shop', domain);
    proxies.delete('h2');
    for (const afterMs of [0, minuteMs]) await round(afterMs, domain);
    expect(ca.createOrder).not.toHaveBeenCalled();
    expect(await view()).toMatchObject({ dns: { state: 'unchecked' }, problem: { seen: expect.stringMatching('h2') } });
    ports.checkDomain = async () => [];
    await round(minuteMs, domain);
    expect(await view()).toMatchObject({ state: 'valid', dns: { state: 'ok' } });
  });

  it('waits only five minutes for a proxy, and not at all for a renewal', async () => {
    const { round, ca, proxies } = await start({ checkDomain: failing(false) });
    proxies.delete('h2');
    for (const afterMs of [0, 5 * minuteMs, 60 * dayMs]) await round(afterMs, domain);
    expect(ca.createOrder).toHaveBeenCalledTimes(2);
  });

  it('prevents the first order if it is certain, except once for each `renew`', async () => {
    const { round, ca, certificates, epoch } = await start({ checkDomain: failing(true) });
    ca.createOrder.mockRejectedValue(refused);
    for (const orders of [0, 1, 2]) {
      await round(1, domain);
      await round(2 * dayMs, domain);
      expect(ca.createOrder).toHaveBeenCalledTimes(orders);
      await certificates.change({ do: 'renew', service: 'shop', domain }, epoch);
    }
  });

  it("leads to ever fewer orders, shows the CA's reason, and does not delay the order after a repair", async () => {
    const { round, ca, ports, idOf, recordOf, wallMs } = await start({ checkDomain: failing(false) });
    const [startMs, hours] = [wallMs(), [] as number[]];
    ca.createOrder.mockImplementation(async () => {
      hours.push((wallMs() - startMs) / (60 * minuteMs));
      throw refused;
    });
    for (let half = 0; half <= 161; half++) await round(half && 30 * minuteMs, domain);
    expect(hours).toEqual([0, 1, 2, 4, 8, 16, 32, 56, 80]);
    expect((await recordOf(domain)).failure?.seen).toMatch(/no token.*caa: forbidden/);
    ca.createOrder.mockResolvedValue('order');
    ports.checkDomain = async () => [];
    await round(5 * minuteMs, domain);
    expect(await idOf()).toBeDefined();
  });
});
