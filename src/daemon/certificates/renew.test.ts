import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { settled, steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { type Ca, createCa, createRequest, crossSignCa, issueCert } from '../../api/ca.ts';
import { loadTls } from '../../api/tls.ts';
import { writeIssuingKeys, writeTrust } from '../../api/trust.ts';
import { lifetimeOf } from '../../api/validity.ts';
import { keys } from '../../base/store-keys.ts';
import { exchangeWithVoters } from '../../cluster/members/ask-voters.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { loadNodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { KeyValue } from '../../ports/store.ts';
import {
  createRenewal,
  issueAsMember,
  issueByVoter,
  issueOwn,
  type RenewalDeps,
  renewAtStart,
  renewWorkerCertificate,
} from './renew.ts';

const dayMs = 86_400_000;
const root = tempDir('renew');
let [nodes, etcd]: Ca[] = [];
let made = 0;
beforeAll(async () => {
  [nodes, etcd] = await Promise.all([createCa('c'), createCa('c')]);
}, 60_000);
afterAll(() => removeDir(root));

const loggedLines: string[] = [];
const logMessage = (_: object, message: string): void => void loggedLines.push(message);
const logger = { debug: logMessage, info: logMessage, warn: logMessage, error: logMessage } as unknown as Logger;

/** A node on a disk of its own, with certificates that were issued at `now`. */
async function node(role: 'voter' | 'worker', now: Date) {
  made += 1;
  const base = join(root, String(made));
  const data = join(base, 'data');
  mkdirSync(join(data, 'tls', 'etcd'), { recursive: true });
  const files = (dir: string) => ({ ca: `${dir}/ca.pem`, cert: `${dir}/n.pem`, key: `${dir}/n.key` });
  for (const [dir, ca] of [
    ['tls', nodes],
    ['tls/etcd', etcd],
  ] as const) {
    const { certPem, keyPem } = await issueCert(ca as Ca, { role: 'node', name: 'n1', days: 30, now });
    for (const [name, text] of [
      ['ca.pem', ca?.certPem],
      ['n.pem', certPem],
      ['n.key', keyPem],
    ])
      writeFileSync(join(data, dir, name as string), text as string);
  }
  const clusterAccess =
    role === 'voter'
      ? { etcd: { client: '10.0.0.1:1', peer: '10.0.0.1:2', tls: files('data/tls/etcd') } }
      : { voters: ['n9:1'] };
  const value = {
    nodeId: 'n1',
    role,
    listen: '10.0.0.1:3',
    tls: files('data/tls'),
    certificates: { lifeMs: 30 * dayMs },
    ...clusterAccess,
  };
  writeFileSync(join(base, 'config.yaml'), JSON.stringify(value));
  return { data, config: loadNodeConfig(join(base, 'config.yaml')) };
}

async function installIssuingCas(data: string): Promise<void> {
  const top = await createCa('c');
  const [forNodes, forEtcd] = await Promise.all([crossSignCa(top, nodes as Ca), crossSignCa(top, etcd as Ca)]);
  const pems = (one: string, two: string) => ({ nodes: one, etcd: two, peers: two });
  writeTrust(data, {
    clusterId: 'c',
    root: top.certPem,
    authorities: pems(nodes?.certPem ?? '', etcd?.certPem ?? ''),
    certified: pems(forNodes, forEtcd),
  });
  writeIssuingKeys(data, pems(nodes?.keyPem ?? '', etcd?.keyPem ?? ''));
}

/** A wall clock that is `days` ahead. Certificates are issued with the real one. */
const later = (days: number): Pick<Clock, 'wallIso'> => ({
  wallIso: () => new Date(Date.now() + days * dayMs).toISOString(),
});
const expiryOf = (pem: string | Buffer): number => lifetimeOf(pem).endsMs;

it('a voter that was off for two months renews its node and etcd certificates at startup and keeps its keys', async () => {
  const { data, config } = await node('voter', new Date(Date.now() - 60 * dayMs));
  await installIssuingCas(data);
  const key = readFileSync(config.tls.key);
  const clock = { ...steppedClock(), ...later(0) };
  await renewAtStart({ config, data, clock, logger });
  const [own, forEtcd] = [loadTls(config.tls), loadTls(join2(config))];
  for (const { cert } of [own, forEtcd]) expect(expiryOf(cert)).toBeGreaterThan(Date.now() + 29 * dayMs);
  expect(own.key).toEqual(key);
  // Once is enough.
  const before = readFileSync(config.tls.cert);
  await renewAtStart({ config, data, clock, logger });
  expect(readFileSync(config.tls.cert)).toEqual(before);
});
const join2 = ({ etcd: own }: Awaited<ReturnType<typeof node>>['config']) =>
  own?.tls as { ca: string; cert: string; key: string };

it('a running node renews its certificates between half and two thirds of their lifetime and uses them at once', async () => {
  const { data, config } = await node('voter', new Date());
  await installIssuingCas(data);
  const tls = loadTls(config.tls);
  const etcdTls = loadTls(join2(config));
  const shown = [tls.cert, etcdTls.cert];
  let days = 14.9;
  const clock = { ...steppedClock(), wallIso: () => later(days).wallIso() };
  const over = new AbortController();
  const running = createRenewal({ config, tls, etcdTls, issue: issueOwn(config, data), clock, logger }).run(
    over.signal,
  );
  await clock.pass(60_000);
  expect([tls.cert, etcdTls.cert]).toEqual(shown);
  days = 19.9;
  await clock.pass(60_000);
  await expect.poll(() => tls.cert.equals(shown[0] as Buffer)).toBe(false);
  expect(etcdTls.cert.equals(shown[1] as Buffer)).toBe(false);
  over.abort();
  await running;
});

it('a certificate that is not yet valid is replaced after the local clock had time to synchronise', async () => {
  const { data, config } = await node('voter', new Date(Date.now() + 400 * dayMs));
  await installIssuingCas(data);
  const tls = loadTls(config.tls);
  const before = tls.cert;
  const clock = { ...steppedClock(), ...later(0) };
  const over = new AbortController();
  const running = createRenewal({ config, tls, issue: issueOwn(config, data), clock, logger }).run(over.signal);
  await clock.pass(8 * 60_000);
  expect(tls.cert).toBe(before);
  await clock.pass(2 * 60_000);
  await expect.poll(() => expiryOf(tls.cert)).toBeLessThan(Date.now() + 31 * dayMs);
  over.abort();
  await running;
});

it('a worker retries its renewal until a voter supports it, and gets no certificate for etcd', async () => {
  const { data } = await node('voter', new Date());
  await installIssuingCas(data);
  const { config } = await node('worker', new Date());
  const { store } = memoryStore({
    [keys.member('n1')]: JSON.stringify({
      nodeId: 'n1',
      address: '10.0.0.1:3',
      role: 'worker',
      approved: true,
      protocol: { min: 1, max: 1 },
    }),
  });
  let isNew = false;
  const asked: string[] = [];
  const dial = (address: string) => ({
    address,
    close: () => undefined,
    ask: async (json: string) => {
      asked.push(address);
      if (!isNew || address === 'old:1') return '{"ok":false,"error":{"code":"usage","message":"not a question"}}';
      return JSON.stringify(await renewWorkerCertificate({ store, data, lifeMs: 30 * dayMs }, 'n1', JSON.parse(json)));
    },
  });
  const issue = issueByVoter('n1', exchangeWithVoters({ addresses: () => ['old:1', 'new:1'], dial }));
  const tls = loadTls(config.tls);
  const before = tls.cert;
  const renewal = createRenewal({ config, tls, issue, clock: { ...steppedClock(), ...later(0) }, logger });
  await expect(renewal.renew()).rejects.toMatchObject({
    code: 'unavailable',
    detail: { seen: expect.stringContaining('does not support this request') },
  });
  isNew = true;
  await renewal.renew();
  expect([asked, tls.cert.equals(before)]).toEqual([['old:1', 'new:1', 'old:1', 'new:1'], false]);
  const { csr } = await createRequest();
  await expect(
    renewWorkerCertificate({ store, data, lifeMs: dayMs }, 'n2', { ask: 'certify', request: csr }),
  ).rejects.toMatchObject({ code: 'not-found' });
});

it('a failed renewal is logged once, and as a warning in the last quarter of the lifetime', async () => {
  const { config } = await node('worker', new Date());
  const tls = loadTls(config.tls);
  let days = 20;
  const clock = { ...steppedClock(), wallIso: () => later(days).wallIso() };
  const issue: RenewalDeps['issue'] = async () => {
    throw new ClusterError('unavailable', 'nobody');
  };
  const [info, warn] = [[] as string[], [] as string[]];
  const recordingLogger = {
    ...logger,
    info: (_: object, text: string) => void info.push(text),
    warn: (_: object, text: string) => void warn.push(text),
  } as unknown as Logger;
  const over = new AbortController();
  const running = createRenewal({ config, tls, issue, clock, logger: recordingLogger }).run(over.signal);
  await yieldUntil(() => info.length > 0);
  for (let turn = 0; turn < 3; turn += 1) await clock.pass(60_000);
  expect([info.length, warn.length]).toEqual([1, 0]);
  days = 25;
  await clock.pass(60_000);
  await yieldUntil(() => warn.length > 0);
  over.abort();
  await running;
});

async function yieldUntil(done: () => boolean): Promise<void> {
  await expect.poll(() => settled().then(done)).toBe(true);
}

it('a removed voter does not renew its certificates, but a voter without a quorum does', async () => {
  const issue = async () => ({ node: 'pem' });
  const as = (get: () => Promise<KeyValue | null>) => issueAsMember({ get }, 'n1', issue)({ node: 'csr' });
  await expect(as(async () => null)).rejects.toThrow('n1 was removed from the cluster');
  await expect(as(async () => ({}) as KeyValue)).resolves.toEqual({ node: 'pem' });
  await expect(as(() => Promise.reject(new Error('no quorum')))).resolves.toEqual({ node: 'pem' });
});
