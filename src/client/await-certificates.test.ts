import { expect, it } from 'vitest';
import { steppedClock } from '../../test/support/stepped-clock.ts';
import type { DomainsView } from '../deploy/domains/certificates/api.ts';
import { awaitCertificates } from './await-certificates.ts';
import { paintAll } from './render/text.ts';
import { fakeDomainsView } from './testing/services.ts';

/** The first domain is being ordered for `orderMs`. Returns the output, and how long the wait took. */
async function wait(orderMs: number, domains?: () => Promise<DomainsView>): Promise<[string, number]> {
  const clock = steppedClock();
  const startMs = clock.nowMs();
  const ordering = async (): Promise<DomainsView> => {
    const view = fakeDomainsView();
    view.domains.length = 1;
    for (const { certificate } of view.domains)
      if (certificate && clock.nowMs() - startMs < orderMs) certificate.state = 'pending';
    return view;
  };
  const { signal } = new AbortController();
  const result = awaitCertificates({ domains: domains ?? ordering }, 'shop', { clock, signal }).then(
    (lines): [string, number] => [paintAll(lines, false), clock.nowMs() - startMs],
  );
  await clock.pass(60_000);
  return result;
}

it('a deployment waits for a certificate that is being ordered, but only briefly', async () => {
  expect(await wait(3_000)).toEqual(['', 3_000]);
  expect(await wait(30_000)).toEqual([expect.stringContaining('has no certificate yet'), 20_000]);
});

it('a deployment prints the missing DNS records without waiting', async () => {
  expect(await wait(0, async () => fakeDomainsView())).toEqual([expect.stringContaining('A 192.0.2.1'), 0]);
});

it('a deployment does not fail if the certificates cannot be read', async () => {
  expect(await wait(0, () => Promise.reject(new Error()))).toEqual([expect.stringContaining('Cannot read'), 0]);
});

it('a change waits for a proxy with earlier rules, and then names its host', async () => {
  const domains = [{ domain: 'shop.test', service: 'shop', certificate: null, outdatedOn: ['h2'] }];
  const result = await wait(0, async () => ({ ...fakeDomainsView(), domains }));
  expect(result).toEqual([expect.stringContaining('shop.test does not have its new rules on h2 yet'), 20_000]);
});
