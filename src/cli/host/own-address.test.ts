import { expect, it } from 'vitest';
import { checkOwnAddress } from './own-address.ts';

/** Returns the warnings for an advertised address. Makes no real DNS lookup. */
async function checked(advertise: string, ...resolvesTo: string[]): Promise<string[]> {
  const warnings: string[] = [];
  const resolveName = async (): Promise<{ address: string }[]> => {
    if (resolvesTo.length === 0) throw Object.assign(new Error('not found'), { code: 'ENOTFOUND' });
    return resolvesTo.map((address) => ({ address }));
  };
  await checkOwnAddress(advertise, async (text) => void warnings.push(text), resolveName);
  return warnings;
}

it('a host may advertise its own address, or a name that resolves to it', async () => {
  expect(await checked('127.0.0.1')).toEqual([]);
  expect(await checked('host1.example', '203.0.113.7', '127.0.0.1')).toEqual([]);
});

// Documentation networks and wildcard addresses.
it.each(['203.0.113.7', '2001:db8::1', '[2001:db8::1]', '0.0.0.0', '::'])(
  "advertising %s is refused, with a list of the host's addresses",
  async (advertise) => {
    await expect(checked(advertise)).rejects.toMatchObject({
      code: 'usage',
      message: expect.stringContaining('is not an address of this host'),
      detail: { seen: expect.stringContaining('this host has') },
    });
  },
);

it('advertising a name that does not resolve is refused', async () => {
  await expect(checked('host1.example')).rejects.toMatchObject({
    code: 'usage',
    message: 'cannot resolve host1.example on this host',
    detail: { seen: 'ENOTFOUND', next: expect.stringContaining('/etc/hosts') },
  });
});

it('advertising a name that resolves elsewhere, as behind NAT, only causes a warning', async () => {
  expect(await checked('host1.example', '203.0.113.7')).toEqual([
    expect.stringMatching(/^warning: host1.example resolves to 203.0.113.7, but this host has /),
  ]);
});
