import { X509Certificate } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { letIssue } from '../../../test/support/issuing.ts';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createRequest } from '../../api/ca.ts';
import { readIssuingCas } from '../../api/trust.ts';
import { unseal } from '../../base/sealed.ts';
import { keys } from '../../base/store-keys.ts';
import { joinAnswerSchema } from '../../cluster/members/node-requests.ts';
import { approveMember } from '../../cluster/members/registration.ts';
import { createToken } from '../../cluster/members/tokens.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { type PromoteDeps, promote } from './promote.ts';

const data = tempDir('promote');
let key = { csr: '', keyPem: '' };
beforeAll(async () => {
  await letIssue(data);
  key = await createRequest();
}, 60_000);
afterAll(() => removeDir(data));

/** The voter n1 and the worker w1. `learners` lists the peer URLs that were added. */
function cluster({ needsApproval = false } = {}) {
  const record = (nodeId: string, role: NodeRole): string =>
    JSON.stringify({ nodeId, role, address: `${nodeId}:7420`, approved: true, protocol: { min: 1, max: 4 } });
  const { store, held } = memoryStore({
    [keys.member('n1')]: record('n1', 'voter'),
    [keys.member('w1')]: record('w1', 'worker'),
  });
  const clock = steppedClock();
  const learners: string[] = [];
  const deps = {
    ...{ store, data, clock, needsApproval, certificateLifeMs: 86_400_000, logger: { info: () => undefined } },
    membership: { getAllNodes: async () => [{ nodeId: 'n1', role: 'voter', status: 'active', address: 'n1:7420' }] },
    admin: {
      members: async () => [{ name: 'n1', kind: 'voter', addresses: ['n1:2379'], peerUrls: ['https://n1:2380'] }],
      status: async () => ({ version: '3.5.16' }),
      addLearner: async (peer: string) => void learners.push(peer),
    },
  } as unknown as PromoteDeps;
  const token = (role: NodeRole = 'voter', node?: string) =>
    createToken({ store, clock }, { role, node, uses: 1, ttlMs: 60_000, by: 'ann' });
  const ask = (given: { id: string; secret: string }, nodeId = 'w1', version = '3.5.16') =>
    promote(deps, nodeId, {
      ask: 'promote',
      ...given,
      etcd: { client: 'w1:2379', peer: 'w1:2380', version },
      requests: { node: key.csr, operator: key.csr, etcd: key.csr, peer: key.csr },
    });
  return { ask, token, learners, held, store, recordOfWorker: () => JSON.parse(held[keys.member('w1')] ?? '') };
}

describe('a worker that asks to become a voter', () => {
  it("gets a learner and a voter's keys, and stays a worker until it starts as a voter", async () => {
    const { ask, token, learners, recordOfWorker } = cluster();
    const given = await token();
    const { certificates, issuing = '', group } = joinAnswerSchema.parse(await ask(given));
    expect(learners).toEqual(['https://w1:2380']);
    expect(group?.members.map(({ name }) => name)).toEqual(['n1', 'w1']);
    expect(JSON.parse(unseal(issuing, key.keyPem)).nodes).toBe(readIssuingCas(data).nodes.keyPem);
    expect(new X509Certificate(certificates.operator).subjectAltName).toContain('/operator/root@w1');
    expect(recordOfWorker()).toMatchObject({ role: 'worker', approved: true, peer: 'w1:2380' });
    await expect(ask(given)).rejects.toThrow('this token was used by w1');
  });

  type Cluster = ReturnType<typeof cluster>;
  it.each<[string, (one: Cluster) => Promise<Parameters<Cluster['ask']>>, string]>([
    ['without a token (P9)', async () => [{ id: '', secret: '' }], 'does not belong to this cluster'],
    ['with a wrong secret (P9)', async ({ token }) => [{ ...(await token()), secret: 'x' }], 'is invalid'],
    ['with a token for workers (P9)', async ({ token }) => [await token('worker')], 'is for workers'],
    ["with another node's token", async ({ token }) => [await token('voter', 'w2')], 'is for w2'],
    ['if it is a voter', async ({ token }) => [await token(), 'n1'], 'n1 is not a worker'],
    ['with an older etcd', async ({ token }) => [await token(), 'w1', '3.4.23'], 'with its etcd'],
    [
      'during an update',
      async ({ token, store }) => store.put(keys.update, '{}').then(async () => [await token()]),
      'an update is running',
    ],
  ])('is refused %s, and nothing changes', async (_, prepare, message) => {
    const one = cluster();
    const request = await prepare(one);
    const before = { ...one.held };
    await expect(one.ask(...request)).rejects.toThrow(message);
    expect([one.learners, one.held]).toEqual([[], before]);
  });

  it('waits for an approval of its token, and goes on working meanwhile', async () => {
    const { ask, token, learners, store, recordOfWorker } = cluster({ needsApproval: true });
    const [first, second] = [await token(), await token()];
    // The approval of the node itself does not count.
    await approveMember(store, 'w1');
    expect(await ask(first)).toEqual({ pending: true });
    await approveMember(store, 'w1');
    expect(await ask(second)).toEqual({ pending: true });
    expect([learners, recordOfWorker().approved]).toEqual([[], true]);
    await approveMember(store, 'w1');
    expect(await ask(second)).toHaveProperty('issuing');
  });
});
