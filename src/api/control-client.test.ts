import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { createFixture, type Fixture, health, tlsFor } from '../../test/support/grpc-fixture.ts';
import { upgradeThroughAdvice } from '../base/previous-release.ts';
import { fakeStatus } from '../client/testing/documents.ts';
import { fakeServices } from '../client/testing/services.ts';
import type { Control } from '../cluster/control/control-api.ts';
import { endpointsOf } from '../cluster/control/endpoints.ts';
import { ClusterError } from '../errors.ts';
import { type ControlClient, createControlClient } from './control-client.ts';
import type { Role } from './identity.ts';
import { loadProto } from './proto.ts';

async function openFixture(): Promise<Fixture> {
  const fixture = await createFixture();
  onTestFinished(fixture.close);
  return fixture;
}

async function connect(fixture: Fixture, addresses: string[], role: Role = 'operator'): Promise<ControlClient> {
  const client = createControlClient({ addresses, tls: await tlsFor(fixture.ca, role, 'ann') });
  onTestFinished(client.close);
  return client;
}

it('the endpoints come from a node that does not read its status', async () => {
  const fixture = await openFixture();
  const wanted = endpointsOf(fakeStatus());
  const control = { status: vi.fn(async () => fakeStatus()), endpoints: async () => wanted };
  const client = await connect(fixture, [(await fixture.serve({ control })).address]);
  expect(await client.endpoints()).toEqual(wanted);
  expect(control.status).not.toHaveBeenCalled();
});

describe("the client's check of a node's release", () => {
  const refusal = { code: 'refused', detail: { wanted: '0.9.0 or newer', next: upgradeThroughAdvice } };

  async function serveVersion(fixture: Fixture, version: string, control: Partial<Control> = {}) {
    const healthCheck = vi.fn(async () => ({ ...health, release: { ...health.release, version } }));
    const approveNode = vi.fn(async () => undefined);
    const { address } = await fixture.serve({
      agent: { health: healthCheck },
      control: { status: async () => fakeStatus(), approveNode, ...control },
    });
    return { address, healthCheck, approveNode };
  }

  it('refuses a cluster before 0.9.0, and sends it no change', async () => {
    const fixture = await openFixture();
    const { address, approveNode } = await serveVersion(fixture, '0.8.0');
    const client = await connect(fixture, [address]);
    await expect(client.approveNode('w1')).rejects.toMatchObject(refusal);
    await expect(client.status()).rejects.toMatchObject({ ...refusal, detail: { seen: 'n1 runs 0.8.0' } });
    expect(approveNode).not.toHaveBeenCalled();
  });

  it('accepts 0.9.0, and asks each node once', async () => {
    const fixture = await openFixture();
    const { address, healthCheck, approveNode } = await serveVersion(fixture, '0.9.0');
    const client = await connect(fixture, [address]);
    await Promise.all([client.status(), client.approveNode('w1')]);
    await client.status();
    expect([healthCheck.mock.calls.length, approveNode.mock.calls.length]).toEqual([1, 1]);
  });

  it('costs a node of this release no health check', async () => {
    const fixture = await openFixture();
    const agent = {
      health: vi.fn(async () => health),
      self: { ...health, release: { ...health.release, version: '0.8.0' } },
    };
    const { address } = await fixture.serve({ agent, control: { status: async () => fakeStatus() } });
    await expect((await connect(fixture, [address])).status()).rejects.toMatchObject(refusal);
    expect(agent.health).not.toHaveBeenCalled();
  });

  it('does not delay a read', async () => {
    const fixture = await openFixture();
    const wasRead = Promise.withResolvers<void>();
    const status = async () => {
      wasRead.resolve();
      return fakeStatus();
    };
    const old = { ...health, release: { ...health.release, version: '0.8.0' } };
    const agent = { health: () => wasRead.promise.then(() => old) };
    const client = await connect(fixture, [(await fixture.serve({ agent, control: { status } })).address]);
    await expect(client.status()).rejects.toMatchObject(refusal);
  });

  it('passes over one old node, so that the operator can remove it', async () => {
    const fixture = await openFixture();
    const [old, current] = [await serveVersion(fixture, '0.8.0'), await serveVersion(fixture, '0.10.0')];
    await (await connect(fixture, [old.address, current.address])).approveNode('w1');
    expect([old.approveNode.mock.calls.length, current.approveNode.mock.calls.length]).toEqual([0, 1]);
  });

  it('refuses an old leader that a current node names', async () => {
    const fixture = await openFixture();
    const start = vi.fn();
    const leader = { nodeId: 'n1', address: (await serveVersion(fixture, '0.8.0', { start })).address };
    const redirect = () => Promise.reject(new ClusterError('not-leader', 'the leader is n1', { leader }));
    const client = await connect(fixture, [(await serveVersion(fixture, '0.9.0', { start: redirect })).address]);
    await expect(client.start({ by: '' })).rejects.toMatchObject(refusal);
    expect(start).not.toHaveBeenCalled();
  });

  it('is repeated after a health check that failed', async () => {
    const fixture = await openFixture();
    const { address, healthCheck } = await serveVersion(fixture, '0.8.0');
    healthCheck.mockRejectedValueOnce(new ClusterError('unavailable', 'starting'));
    const client = await connect(fixture, [address]);
    await client.status();
    await expect(client.status()).rejects.toMatchObject(refusal);
  });

  it('uses the targets for an app-deployer, who may not see versions', async () => {
    const fixture = await openFixture();
    const proto = loadProto();
    const listWith = async (fields: object, served = proto) => {
      const control = { targets: async () => [{ nodeId: 'n1', role: 'voter' as const, ...fields }] };
      const { address } = await fixture.serve({ control, services: fakeServices(), proto: served });
      return (await connect(fixture, [address], 'app-deployer')).services.list();
    };
    await expect(listWith({ outdatedFor7: null, outdatedFor8: null })).resolves.toBeDefined();
    await expect(listWith({ outdatedFor7: null })).rejects.toMatchObject(refusal);
    const { ListTargets: _, ...cluster } = proto.cluster;
    await expect(listWith({}, { ...proto, cluster } as typeof proto)).rejects.toMatchObject(refusal);
  });
});
