import { X509Certificate } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { issueCert } from '../../api/ca.ts';
import { loadTls } from '../../api/tls.ts';
import { readIssuingCas, writeIssuingKeys, writeTrust } from '../../api/trust.ts';
import { seal } from '../../base/sealed.ts';
import { keys } from '../../base/store-keys.ts';
import { createAuthorities, issuingKeysOf } from '../../cli/host/new-cluster.ts';
import type { CaStep } from '../../cluster/members/ca-steps.ts';
import type { News } from '../../cluster/members/news.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { loadNodeConfig } from '../../config/node.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { Store } from '../../ports/store.ts';
import { advanceCaRotation } from './ca-rotation.ts';
import { createWorkerCaRotation, followCaRotation, type VoterRotationDeps } from './follow-ca-rotation.ts';
import { readAuthorities } from './own-files.ts';
import { createRenewal, issueOwn, renewWorkerCertificate } from './renew.ts';

const root = tempDir('authorities');
afterAll(() => removeDir(root));
type Made = Awaited<ReturnType<typeof createAuthorities>>;
let [old, fresh]: Made[] = [];
beforeAll(async () => {
  [old, fresh] = await Promise.all([createAuthorities('c'), createAuthorities('c')]);
}, 60_000);

const quiet = (): void => undefined;
const logger = { debug: quiet, info: quiet, warn: quiet, error: quiet } as unknown as Logger;
let ids = 0;
const clock: Clock = {
  nowMs: () => performance.now(),
  wallIso: () => new Date().toISOString(),
  randomId: (bytes) => (++ids).toString(16).padStart(bytes * 2, '0'),
  sleep: async (_ms, signal) => {
    await new Promise((done) => setTimeout(done, signal?.aborted ? 0 : 5));
  },
};
const { store, held } = memoryStore({
  [keys.member('n1')]: '{}',
  [keys.member('n2')]: '{}',
  [keys.member('w1')]: JSON.stringify({
    nodeId: 'w1',
    address: 'w1:1',
    role: 'worker',
    approved: true,
    protocol: { min: 1, max: 2 },
  }),
});

/** A node on a disk of its own, as `init` and `join` leave it. */
async function node(nodeId: string, role: 'voter' | 'worker') {
  const { trust, cas } = old as Made;
  const base = join(root, nodeId);
  const data = join(base, 'data');
  const uses = role === 'voter' ? (['nodes', 'etcd', 'peers'] as const) : (['nodes'] as const);
  const files = (use: string) => ({ ca: `data/${use}/ca.pem`, cert: `data/${use}/n.pem`, key: `data/${use}/n.key` });
  for (const use of uses) {
    mkdirSync(join(data, use), { recursive: true });
    const { certPem, keyPem } = await issueCert(cas[use], { role: 'node', name: nodeId, days: 30 });
    writeFileSync(join(data, use, 'ca.pem'), cas[use].certPem);
    writeFileSync(join(data, use, 'n.pem'), certPem);
    writeFileSync(join(data, use, 'n.key'), keyPem);
  }
  writeTrust(data, trust);
  if (role === 'voter') writeIssuingKeys(data, issuingKeysOf(old as Made));
  const etcd = { client: '10.0.0.1:1', peer: '10.0.0.1:2', tls: files('etcd'), peerTls: files('peers') };
  const clusterAccess = role === 'voter' ? { etcd } : { voters: ['n1:1'] };
  const value = {
    nodeId,
    role,
    listen: '10.0.0.1:3',
    tls: files('nodes'),
    certificates: { lifeMs: 86_400_000 },
    ...clusterAccess,
  };
  writeFileSync(join(base, 'config.yaml'), JSON.stringify(value));
  const config = loadNodeConfig(join(base, 'config.yaml'));
  return { nodeId, role, data, config, word: '', starts: 0, tls: loadTls(config.tls) };
}
type Node = Awaited<ReturnType<typeof node>>;

/** Simulates the voter's daemon, which restarts on request if the cluster can spare it. */
async function runVoter(
  one: Node,
  signal: AbortSignal,
  {
    store,
    forwardToWorkers,
    cancelRestart = async () => undefined,
    maySpare = () => true,
  }: Pick<VoterRotationDeps, 'store' | 'forwardToWorkers'> & {
    cancelRestart?: () => Promise<void>;
    maySpare?: () => boolean;
  },
): Promise<void> {
  while (!signal.aborted) {
    one.starts += 1;
    one.tls = loadTls(one.config.tls);
    const { config, data, tls } = one;
    const renewal = createRenewal({ config, tls, issue: issueOwn(config, data), clock, logger });
    const ending = new AbortController();
    signal.addEventListener('abort', () => ending.abort());
    const restart = async (): Promise<void> => {
      if (!maySpare()) throw new ClusterError('quorum-unsafe', 'not now');
      ending.abort();
    };
    const reportProgress = (word: string): void => void Object.assign(one, { word });
    await followCaRotation(
      {
        config,
        tls,
        data,
        store,
        clock,
        logger,
        hasMember: true,
        renew: renewal.renew,
        reportProgress,
        restart,
        cancelRestart,
        forwardToWorkers,
      },
      ending.signal,
    );
  }
}

describe('a CA rotation', () => {
  it('reaches every online node step by step', async () => {
    const voters = [await node('n1', 'voter'), await node('n2', 'voter')];
    const worker = await node('w1', 'worker');
    // A removed voter that still runs. Its old keys could decrypt the new ones.
    const out = await node('n9', 'voter');
    const all = [...voters, worker];
    const infos = (): NodeInfo[] =>
      all.map(
        ({ nodeId, role, word }) =>
          ({ nodeId, role, status: 'active', certificate: { until: '', lifeMs: 1, cas: word } }) as unknown as NodeInfo,
      );
    const membership = { getAllNodes: async () => infos() };
    const [first] = voters as [Node];
    const deps = { store, membership, clock, logger, data: first.data };
    const stop = new AbortController();
    const { config, tls } = worker;
    const renewed = createRenewal({
      config,
      tls,
      clock,
      logger,
      issue: async ({ node: request }) => ({
        node: (
          await renewWorkerCertificate({ store, data: first.data, lifeMs: 86_400_000 }, 'w1', {
            ask: 'certify',
            request,
          })
        ).certificate,
      }),
    });
    const own = createWorkerCaRotation({
      config,
      tls,
      clock,
      logger,
      renew: renewed.renew,
      reportProgress: (word) => void Object.assign(worker, { word }),
    });
    const running = [
      ...[...voters, out].map((one) =>
        runVoter(one, stop.signal, { store, forwardToWorkers: (cas) => own.onNews({ cas } as News) }),
      ),
      own.run(stop.signal),
    ];
    const ask = (step: CaStep, more: object = {}) =>
      advanceCaRotation(deps, { do: 'change-cas', step, ...more }, 'ann');
    const step = async (name: CaStep): Promise<void> => {
      const { id } = await ask(name);
      await expect.poll(() => all.map(({ word }) => word), { timeout: 20_000 }).toEqual(all.map(() => `${id} ${name}`));
    };
    const { trust, cas } = fresh as Made;
    const issuing = seal(JSON.stringify(issuingKeysOf(fresh as Made)), (old as Made).trust.authorities.nodes);
    const { id } = await ask('trust', { trust, issuing });
    await expect(ask('people')).rejects.toMatchObject({
      code: 'refused',
      detail: { seen: expect.stringContaining('n1') },
    });
    await expect.poll(() => all.map(({ word }) => word), { timeout: 20_000 }).toEqual(all.map(() => `${id} trust`));
    // etcd reads its trusted CAs only at startup.
    expect(voters.map(({ starts }) => starts)).toEqual([2, 2]);
    await step('people');
    expect(readIssuingCas(first.data).nodes.keyPem).toBe(cas.nodes.keyPem);
    await expect(ask('trust', { trust, issuing })).rejects.toMatchObject({ code: 'refused' });
    await expect(ask('drop')).rejects.toMatchObject({ message: '"drop" is not the next step' });
    await step('reissue');
    for (const { tls: shown } of all) {
      expect(new X509Certificate(shown.cert).verify(new X509Certificate(cas.nodes.certPem).publicKey)).toBe(true);
    }
    await step('drop');
    expect(voters.map(({ starts }) => starts)).toEqual([3, 3]);
    for (const {
      config: {
        tls: { ca },
      },
    } of all)
      expect(readFileSync(ca, 'utf8')).toBe(cas.nodes.certPem);
    await step('done');
    expect(held[keys.cas]).not.toContain(issuing);
    expect(readIssuingCas(out.data).nodes.keyPem).toBe((old as Made).cas.nodes.keyPem);
    stop.abort();
    await Promise.all(running);
  }, 120_000);

  it('that is cancelled restores the old CAs on all voters, including an offline one', async () => {
    const voters = [await node('m1', 'voter'), await node('m2', 'voter')];
    const [first, second] = voters as [Node, Node];
    const mine = memoryStore({ [keys.member('m1')]: '{}', [keys.member('m2')]: '{}' }).store;
    let isOffline = false;
    const infos = async (): Promise<NodeInfo[]> =>
      voters.map(({ nodeId, role, word }) => {
        const status = isOffline && nodeId === 'm2' ? 'offline' : 'active';
        return { nodeId, role, status, certificate: { cas: word } } as unknown as NodeInfo;
      });
    const ask = (by: Node, step: CaStep, more: object = {}, asked = mine) => {
      const deps = { store: asked, membership: { getAllNodes: infos }, clock, logger, data: by.data };
      return advanceCaRotation(deps, { do: 'change-cas', step, ...more }, 'ann');
    };
    const issuing = seal(JSON.stringify(issuingKeysOf(fresh as Made)), (old as Made).trust.authorities.nodes);
    const begin = () => ask(first, 'trust', { trust: (fresh as Made).trust, issuing });
    const stop = new AbortController();
    const stayed: string[] = [];
    const running = voters.map((one) => {
      const cancelRestart = async (): Promise<void> => void stayed.push(one.nodeId);
      return runVoter(one, stop.signal, {
        store: mine,
        forwardToWorkers: quiet,
        cancelRestart,
        maySpare: () => one === first,
      });
    });
    const { id } = await begin();
    await expect.poll(() => [first.word, first.starts], { timeout: 20_000 }).toEqual([`${id} trust`, 2]);
    await expect(ask(first, 'people')).rejects.toMatchObject({ code: 'refused' });
    isOffline = true;
    // The leader dies before it responds, and the request is repeated on the next one.
    const dying: Store = {
      ...mine,
      txn: async (...words) => {
        await mine.txn(...words);
        throw new ClusterError('unavailable', 'dead');
      },
    };
    await expect(ask(first, 'done', {}, dying)).rejects.toMatchObject({ code: 'unavailable' });
    expect(await ask(second, 'done')).toMatchObject({ id, step: 'done' });
    await expect
      .poll(() => voters.map(({ word }) => word), { timeout: 20_000 })
      .toEqual(voters.map(() => `${id} done`));
    // The second voter's etcd never loaded the new CAs.
    expect([first.starts, second.starts, stayed]).toEqual([3, 1, ['m2']]);
    for (const { config, data } of voters) {
      expect(readAuthorities(config)).toEqual((old as Made).trust.authorities);
      expect(readIssuingCas(data).nodes.keyPem).toBe((old as Made).cas.nodes.keyPem);
    }
    isOffline = false;
    expect((await begin()).id).not.toBe(id);
    stop.abort();
    await Promise.all(running);
  }, 120_000);
});
