import { expect, it } from 'vitest';
import { fakeServices } from '../../client/testing/services.ts';
import { fakeSession, fakeWorld, run } from '../testing/fakes.ts';

const base = fakeServices();
const services = fakeServices({
  changeMaintenance: async (request) => ({ ...(await base.changeMaintenance(request)), pending: ['host2'] }),
});
const maintenance = (...words: string[]) => run(['maintenance', ...words], fakeWorld(fakeSession({}, { services })));

it('maintenance on shows its message as typed, and names the hosts that lack it', async () => {
  const result = await maintenance('on', 'shop', '--env', 'qa', '--message', '<b>Back</b>\r\nsoon');
  expect(result.out()).toMatch(
    /shop-qa is in maintenance on host1.*\n {2}<b>Back<\/b>\n {2}soon\nNot confirmed by host2/,
  );
  expect(JSON.parse((await maintenance('off', 'shop', '--json')).out())).toMatchObject({ maintenance: null });
});

it.each(['\u001b[2J', 'x'.repeat(501)])(
  'maintenance on refuses a message that is not short, plain text (%#)',
  async (text) => {
    expect((await maintenance('on', 'shop', '--message', text)).code).toBe(2);
  },
);
