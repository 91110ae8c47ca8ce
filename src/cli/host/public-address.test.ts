import { expect, it } from 'vitest';
import { hostPaths } from '../../systemd/host-paths.ts';
import { parsePublicAddresses, setPublicAddresses } from './public-address.ts';

it('public addresses lose their brackets and duplicates', () => {
  expect(parsePublicAddresses(['192.0.2.1', '[2001:DB8::1]', '2001:db8::1'])).toEqual(['192.0.2.1', '2001:db8::1']);
});

it.each([
  [['example.com'], 'is not an IP address'],
  [['192.0.2.1:443'], 'is not an IP address'],
  [Array.from({ length: 9 }, (_, at) => `192.0.2.${at}`), 'too many'],
])('the public addresses %j are refused', (given, message) => {
  expect(() => parsePublicAddresses(given)).toThrow(message);
});

it.each([
  [[], false],
  [['192.0.2.1'], true],
])('`node public-address` refuses %j with --clear %s', async (given, clear) => {
  await expect(setPublicAddresses(hostPaths('/nonexistent'), given, clear)).rejects.toMatchObject({ code: 'usage' });
});
