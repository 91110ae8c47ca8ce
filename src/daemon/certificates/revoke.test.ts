import { expect, it } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { createCa, issueCert } from '../../api/ca.ts';
import { fingerprint } from '../../api/trust.ts';
import type { Revocation } from '../../cluster/members/revocations.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { Logger } from '../../ports/logger.ts';
import { followRevoked, recordIssued, revoke } from './revoke.ts';

const logger = { debug: () => undefined } as unknown as Logger;
const dayMs = 86_400_000;
const baseRequest = { why: '', by: 'bob' };

it('a revocation by name or fingerprint prefix lasts until the certificate expires', async () => {
  const { store } = memoryStore();
  const clock = steppedClock();
  const now = new Date(clock.wallIso());
  const { certPem } = await issueCert(await createCa('c'), { role: 'viewer', name: 'ann', days: 7, now });
  await recordIssued(store, clock, 'ann', certPem);
  const print = fingerprint(certPem);
  const daysOf = ({ at, until }: Revocation) => Math.round((Date.parse(until) - Date.parse(at)) / dayMs);
  const revokeAndDescribe = async (who: string) => {
    const { revocation, noted } = await revoke({ store, clock }, { ...baseRequest, who });
    return [revocation.fingerprint, revocation.name, daysOf(revocation), noted];
  };
  expect(await revokeAndDescribe('ann')).toEqual(['', 'ann', 7, 1]);
  expect(await revokeAndDescribe(print.slice(0, 8))).toEqual([print, '', 7, 1]);
  expect(await revokeAndDescribe((print.toUpperCase().match(/../g) ?? []).join(':'))).toEqual([print, '', 7, 1]);
  // Issued before the cluster recorded certificates.
  expect(await revokeAndDescribe('old')).toEqual(['', 'old', 3_650, 0]);
  // root's certificates are not recorded either, even if a page session or a renewal under that name is.
  const session = await issueCert(await createCa('c'), { role: 'deployer', name: 'root@n2', days: 1, now });
  await recordIssued(store, clock, 'root@n2', session.certPem, { of: 'ab'.repeat(32) });
  await recordIssued(store, clock, 'old', session.certPem, { of: 'ab'.repeat(32) });
  expect((await revokeAndDescribe('root@n2'))[2]).toBe(3_650);
  await recordIssued(store, clock, 'root@n2', session.certPem);
  expect((await revokeAndDescribe('root@n2'))[2], 'a renewal does not invalidate the earlier certificate').toBe(3_650);
  expect((await revokeAndDescribe('old'))[2]).toBe(3_650);
  const { revocation } = await revoke({ store, clock }, { ...baseRequest, who: 'n2', nodeLifeMs: 30 * dayMs });
  expect([revocation.ofNode, daysOf(revocation)]).toEqual([true, 30]);
});

it('a voter learns of a revocation and drops it when it expires', async () => {
  const { store } = memoryStore();
  const clock = steppedClock();
  const received: string[][] = [];
  const over = new AbortController();
  const learn = (list: Revocation[]): void => void received.push(list.map(({ name }) => name));
  const following = followRevoked({ store, clock, logger, learn }, over.signal);
  await clock.pass(0);
  await revoke({ store, clock }, { ...baseRequest, who: 'ann', nodeLifeMs: 60_000 });
  await clock.pass(4_500);
  expect(received.at(-1)).toEqual(['ann']);
  await clock.pass(120_000);
  expect(received.at(-1)).toEqual([]);
  over.abort();
  await following;
});
