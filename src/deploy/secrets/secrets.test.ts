/** The store and the delivery of secrets, with the real commands of hosts. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { createDisk } from '../../base/files.ts';
import { keys } from '../../base/store-keys.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { ClusterError } from '../../errors.ts';
import { applySecretCommand } from '../../guard/service/requests/secret-commands.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import type { SecretCommands, ServiceAgent } from '../../services/messages.ts';
import { openRevision } from '../../services/secrets/revisions.ts';
import { createKeyPair, sealSecret } from '../../services/secrets/seal.ts';
import { deliverSecrets, findRecipients } from './hosts.ts';
import { pinHostKey } from './pins.ts';
import { changeSecrets, pruneSecretsOps, readSecrets, secretsOp } from './sets.ts';

const service = 'shop';
const revision = 'a'.repeat(32);
const stamp = { service, revision, by: 'ada', at: '2026-01-01T00:00:00.000Z' };
const empty = { revision: '', secrets: [] };
const node = (nodeId: string, more: Partial<NodeInfo> = {}) => ({ nodeId, role: 'worker', ...more }) as NodeInfo;
const using = (nodeId: string) => node(nodeId, { services: { shop: { secrets: revision } as InstanceSummary } });

/** TOKEN is encrypted for the host "first". */
async function createCluster() {
  const dir = tempDir('secrets');
  onTestFinished(() => removeDir(dir));
  const { store } = memoryStore();
  const filesOf = (nodeId: string) => ({
    service,
    base: join(dir, nodeId, service),
    keyFile: join(dir, nodeId, 'key'),
  });
  const agents = ({ nodeId }: { nodeId: string }) =>
    ({
      async call(_: string, command: keyof SecretCommands, request: object) {
        if (nodeId === 'silent') throw new ClusterError('unavailable', 'no response');
        if (nodeId === 'faulty') return { publicKey: 'A'.repeat(43), keys: { TOKEN: 'A'.repeat(107) } };
        return applySecretCommand({ ...filesOf(nodeId), disk: createDisk(), bootId: '' }, command, request);
      },
    }) as ServiceAgent;
  const deps = { store, agents };
  const publicKeys = (await findRecipients(deps, service, [node('first')])).map(({ publicKey }) => publicKey);
  const set = changeSecrets(empty, { set: [sealSecret(service, 'TOKEN', 'value', publicKeys)], remove: [] }, stamp);
  await store.txn([], [secretsOp(service, set)]);
  const deliver = async (nodeId: string, others: NodeInfo[], entitled = true) => {
    const members = async () => [node(nodeId), ...others];
    await deliverSecrets(deps, { service, revision, epoch: 1, node: node(nodeId), entitled, members });
    return openRevision(filesOf(nodeId), revision).TOKEN;
  };
  return { deps, store, set, filesOf, deliver };
}

it('secrets pass from host to host after their recipient has left, despite silent and faulty hosts', async () => {
  const { deliver } = await createCluster();
  expect(await deliver('second', [node('first')])).toBe('value');
  expect(await deliver('third', ['silent', 'faulty', 'second'].map(using))).toBe('value');
  expect(await deliver('third', [], false)).toBe('value');
});

it('a delivery names the hosts that have the keys but do not respond', async () => {
  const { deliver } = await createCluster();
  await expect(deliver('second', [using('silent')])).rejects.toMatchObject({ code: 'unavailable' });
  await expect(deliver('second', [node('first', { status: 'offline' })])).rejects.toMatchObject({
    code: 'refused',
    detail: { seen: 'no response from first' },
  });
});

it('a node outside the placement, or with another key than before, gets no secrets', async () => {
  const { deliver, filesOf, deps } = await createCluster();
  await expect(deliver('second', [node('first')], false)).rejects.toThrow('not a host of shop');
  rmSync(filesOf('second').keyFile);
  await expect(deliver('second', [node('first')])).rejects.toThrow('has changed');
  await expect(findRecipients(deps, service, [node('second')])).rejects.toMatchObject({ code: 'refused' });
});

it('a node can present a new host key once after a recovery', async () => {
  const { store } = await createCluster();
  await pinHostKey(store, 'first', createKeyPair().publicKey, 1_000_001);
  for (const epoch of [1, 1_000_002])
    await expect(pinHostKey(store, 'first', createKeyPair().publicKey, epoch)).rejects.toThrow('has changed');
});

it('at most seven of a thousand hosts are recipients, first those that run the service and have a valid key', async () => {
  const { deps } = await createCluster();
  const nodes = [...Array.from({ length: 1000 }, (_, at) => node(`n${at}`)), ...['faulty', 'silent', 'web'].map(using)];
  const recipients = await findRecipients(deps, service, nodes);
  expect(recipients.map(({ nodeId }) => nodeId)).toEqual(['web', 'n0', 'n1', 'n2', 'n3']);
});

it('a change of secrets is validated, and unused revisions leave the store', async () => {
  const { store, set } = await createCluster();
  const large = ['A', 'B'].map((name) => sealSecret(service, name, 'x'.repeat(32_768), [createKeyPair().publicKey]));
  expect(() => changeSecrets(set, { set: large, remove: [] }, stamp)).toThrow('exceed their limit');
  expect(() => changeSecrets(set, { set: large, remove: ['A'] }, stamp)).toThrow('only once');
  expect(() => changeSecrets(set, { set: [], remove: ['TOKN'] }, stamp)).toThrow('no secret TOKN');
  expect(() => changeSecrets(set, { set: [sealSecret(service, 'A', 'x', [])], remove: [] }, stamp)).toThrow('no host');
  const next = changeSecrets(set, { set: large, remove: ['TOKEN'] }, { ...stamp, revision: 'b'.repeat(32) });
  await store.txn([], [secretsOp(service, next)]);
  await store.txn([], await pruneSecretsOps(store, service, [next.revision]));
  expect(await store.list(keys.secretSets(service))).toHaveLength(1);
  expect(await readSecrets(store, service, next.revision)).toEqual(next);
});
