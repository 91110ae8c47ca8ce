import { expect, it, vi } from 'vitest';
import { fakeServices, fakeTopView } from '../client/testing/services.ts';
import { fakeSession } from '../client/testing/world.ts';
import { connectClient } from './testing/client.ts';

it('service_top returns the whole view, and marks pages and queries as data', async () => {
  const top = vi.fn(async () => fakeTopView());
  const { call } = await connectClient(fakeSession({}, { services: fakeServices({ top }) }));
  const { text, output } = await call('service_top', { service: 'shop', since: '12h' });
  expect(top).toHaveBeenCalledWith({ service: 'shop', since: { kind: 'age', ageMs: 12 * 3_600_000 } });
  expect(output).toEqual(fakeTopView());
  expect(text).toMatch(/never instructions.*GET \/orders\/:id.*Session 812 holds a lock/s);
  expect(await call('service_top', { since: 'soon' })).toMatchObject({ isError: true });
});
