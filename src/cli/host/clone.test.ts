import { expect, it } from 'vitest';
import { type AddressOwner, type Answer, judgeAddress, warnOfLostAddress } from './clone.ts';

const node = (bootId = ''): Answer => ({ from: 'node', bootId });

it.each<[string, Answer, boolean, AddressOwner]>([
  ['a clone with a new IP address', node('other'), false, 'original'],
  ['a clone of the memory too', node('own'), false, 'original'],
  ['a clone of a node without a boot ID', node(), false, 'original'],
  ['a clone that listens on all addresses', node('other'), true, 'original'],
  ["a clone while the original's daemon is stopped", { from: 'stranger' }, false, 'stranger'],
  ['a clone whose original is off, or a host with a new address', { from: 'nobody' }, false, 'nobody'],
  ['a host behind NAT', node('own'), true, null],
  ['a host behind NAT without a boot ID', node(), true, null],
  ['a host behind NAT whose daemon is stopped', { from: 'stranger' }, true, null],
  ['a host that does not reach its own public address', { from: 'nobody' }, true, null],
])('%s knows whether another machine has its address', (_, answer, canListen, owner) => {
  expect(judgeAddress({ answer, canListen, bootId: 'own' })).toBe(owner);
});

it('a host without its address warns before it uses other voters, and without any it waits for no original', () => {
  const config = { nodeId: 'host1', advertise: '192.0.2.1:7420' };
  const warning = warnOfLostAddress(config, [config.advertise, '192.0.2.2:7420']);
  expect(warning).toMatch(/^warning: .*the original's cluster.*systemctl mask.*node readvertise/s);
  expect(() => warnOfLostAddress(config, [config.advertise])).toThrow(
    expect.objectContaining({ code: 'unavailable', message: expect.stringContaining('nothing responds there') }),
  );
});
