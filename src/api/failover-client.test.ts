/** Tests with real TLS that a client follows redirects, and accepts only the named node as the leader. */
import { afterEach, beforeEach, expect, it } from 'vitest';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import type { Control, StartRequest } from '../cluster/control/control-api.ts';
import { workerControl } from '../daemon/redirect-control.ts';
import { ClusterError } from '../errors.ts';
import { type ControlClient, createControlClient } from './control-client.ts';

let fixture: Fixture;
let client: ControlClient | null = null;
beforeEach(async () => {
  fixture = await createFixture();
});
afterEach(async () => {
  client?.close();
  await fixture.close();
});

const cluster = { id: 'c1', leader: 'n1', epoch: 1, raftLeader: 'n1', term: 1, voters: 2, healthyVoters: 2, quorum: 2 };
const status: Control['status'] = async () => ({ cluster, nodes: [], update: null, release: null });

/** Starts n2, which redirects to the leader n1, and a server at the address of that redirect. */
async function startCluster(by: string) {
  const asked: StartRequest[] = [];
  const start = async (request: StartRequest) => {
    asked.push(request);
    return aRecord({ n1: 'staged' });
  };
  const leader = await fixture.serve({ tls: await tlsFor(fixture.ca, 'node', by), control: { status, start } });
  const elsewhere = async (): Promise<never> => {
    throw new ClusterError('not-leader', 'n2 does not lead: n1 does', {
      leader: { nodeId: 'n1', address: leader.address },
    });
  };
  const follower = await fixture.serve({
    tls: await tlsFor(fixture.ca, 'node', 'n2'),
    control: { status, start: elsewhere, plan: elsewhere },
  });
  const tls = await tlsFor(fixture.ca, 'operator', 'ann');
  client = createControlClient({ addresses: [follower.address], tls });
  return { client, asked };
}

it("a client follows a voter's redirect to the leader, with its own certificate", async () => {
  const { client, asked } = await startCluster('n1');
  await expect(client.start({ by: '' })).resolves.toMatchObject({ state: 'running' });
  expect(asked).toEqual([{ options: {}, by: 'operator/ann' }]);
});

it("a client rejects another node at the leader's address", async () => {
  const { client, asked } = await startCluster('w2');
  await expect(client.start({ by: '' })).rejects.toThrow(/the server is w2, not n1/);
  await expect(client.plan({ by: '' })).rejects.toMatchObject({
    message: 'cannot reach the leader of the cluster',
    detail: { seen: expect.stringContaining('the server is w2, not n1') },
  });
  expect(asked).toEqual([]);
});

it('a client that a worker redirects accepts only the named voters, regardless of its configuration', async () => {
  const asVoter = async (name: string) =>
    fixture.serve({ tls: await tlsFor(fixture.ca, 'node', name), control: { status } });
  const [n4, w5] = [await asVoter('n4'), await asVoter('w5')];
  const worker = await tlsFor(fixture.ca, 'node', 'w2');
  const tls = await tlsFor(fixture.ca, 'operator', 'ann');
  const sentTo = async (address: string) => {
    const control = workerControl('w2', { dialOrder: () => [address], voterIds: () => ['n4'] });
    const { address: first } = await fixture.serve({ tls: worker, control });
    client = createControlClient({ addresses: [first], tls, channel: { nodes: ['w2', 'n1'] } });
    return client.status().finally(client.close);
  };
  await expect(sentTo(n4.address)).resolves.toMatchObject({ cluster });
  await expect(sentTo(w5.address)).rejects.toMatchObject({
    detail: { seen: expect.stringContaining('the server is w5, not n4') },
  });
});

it("a client prefers a voter's report of a lost quorum to connection errors", async () => {
  const silentVoters = ['n2', 'n3'];
  const status: Control['status'] = async () => {
    throw new ClusterError('unavailable', 'quorum lost: 1 of 3 voters responds', { silentVoters });
  };
  const { address } = await fixture.serve({ control: { status } });
  const gone = await fixture.serve({});
  await gone.stop();
  client = createControlClient({
    addresses: [gone.address, address],
    tls: await tlsFor(fixture.ca, 'operator', 'ann'),
  });
  await expect(client.status()).rejects.toMatchObject({
    message: 'quorum lost: 1 of 3 voters responds',
    detail: { silentVoters },
  });
});
