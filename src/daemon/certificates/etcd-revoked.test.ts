import { X509Certificate } from 'node:crypto';
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { letIssue } from '../../../test/support/issuing.ts';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createCa, issueCert } from '../../api/ca.ts';
import type { Revocation } from '../../cluster/members/revocations.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { etcdRevokedFile, etcdSerialsOf, recordOwnSerials, writeEtcdRevoked } from './etcd-revoked.ts';

const data = tempDir('etcd-revoked');
beforeAll(() => letIssue(data), 60_000);
afterAll(() => removeDir(data));

const revoked = (...etcd: string[]): Revocation => ({ etcd }) as Revocation;
const warnings: unknown[] = [];
const logger = { warn: (...logged: unknown[]) => void warnings.push(logged), debug: () => undefined };
const file = etcdRevokedFile(data);

it("etcd's revocation list exists from the start and is rewritten only when a serial number is missing", async () => {
  await writeEtcdRevoked(data, [], logger);
  expect(readFileSync(file).length).toBeGreaterThan(100);
  const [one, other] = ['CB1C5027C977A8790532CBAD8CB9003A', '277678D52E303720667ED4BE08F76FAA'];
  await writeEtcdRevoked(data, [revoked(one, one), revoked(other)], logger);
  for (const serial of [one, other]) expect(readFileSync(file).includes(Buffer.from(serial, 'hex'))).toBe(true);
  const { ino } = statSync(file);
  await writeEtcdRevoked(data, [revoked(other)], logger);
  expect(statSync(file).ino).toBe(ino);
  rmSync(file);
  await writeEtcdRevoked(data, [revoked(other)], logger);
  expect(readFileSync(file).includes(Buffer.from(other, 'hex'))).toBe(true);
  expect(warnings).toEqual([]);
});

it.each([0, 40])("etcd's revocation list is rewritten if it was truncated to %i bytes", async (left) => {
  await writeEtcdRevoked(data, [], logger);
  const intact = readFileSync(file);
  writeFileSync(file, intact.subarray(0, left));
  await writeEtcdRevoked(data, [], logger);
  expect(readFileSync(file).length).toBeGreaterThan(100);
});

it('a voter records the serial numbers of its etcd certificates and drops expired ones', async () => {
  const { store } = memoryStore();
  const clock = steppedClock();
  const ca = await createCa('c');
  const cert = join(data, 'n1.pem');
  const issueForEtcd = async (days: number): Promise<string> => {
    const { certPem } = await issueCert(ca, { role: 'node', name: 'n1', days, now: new Date(clock.wallIso()) });
    writeFileSync(cert, certPem);
    return new X509Certificate(certPem).serialNumber;
  };
  const config = { nodeId: 'n1', tls: { ca: '', key: '', cert } } as never;
  const over = new AbortController();
  const first = await issueForEtcd(1);
  const recording = recordOwnSerials({ config, store, clock, logger, keepList: async () => undefined }, over.signal);
  await clock.pass(0);
  expect(await etcdSerialsOf(store, 'n1')).toEqual([first]);
  const second = await issueForEtcd(3);
  await clock.pass(10_000);
  expect(await etcdSerialsOf(store, 'n1')).toEqual([first, second]);
  await clock.pass(2 * 86_400_000);
  const third = await issueForEtcd(3);
  await clock.pass(10_000);
  expect(await etcdSerialsOf(store, 'n1')).toEqual([second, third]);
  over.abort();
  await recording;
});
