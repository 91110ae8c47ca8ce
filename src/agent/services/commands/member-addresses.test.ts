import { expect, it } from 'vitest';
import type { Site } from '../../../ports/proxy.ts';
import { withMemberAddresses } from './member-addresses.ts';

const siteOf = (...members: string[]): Site => ({ portRule: { public: [], fixed: [], members } }) as unknown as Site;

async function resolve(name: string): Promise<string[]> {
  if (name === 'host2') return ['10.0.0.2', 'fd00::2'];
  throw Object.assign(new Error(name), { code: name === 'gone' ? 'ENOTFOUND' : 'EAI_AGAIN' });
}

it('a member that has a name reaches the ports from each of its addresses', async () => {
  const { portRule } = await withMemberAddresses(siteOf('10.0.0.1', 'host2', 'gone'), resolve);
  expect(portRule?.members).toEqual(['10.0.0.1', '10.0.0.2', 'fd00::2']);
});

it('a name server that fails locks no member out', async () => {
  await expect(withMemberAddresses(siteOf('host3'), resolve)).rejects.toMatchObject({ code: 'unavailable' });
});
