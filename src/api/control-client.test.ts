import { expect, it, onTestFinished, vi } from 'vitest';
import { createFixture } from '../../test/support/grpc-fixture.ts';
import { fakeStatus } from '../client/testing/documents.ts';
import { endpointsOf } from '../cluster/control/endpoints.ts';
import type { Logger } from '../ports/logger.ts';
import { createControlClient } from './control-client.ts';
import { loadProto } from './proto.ts';

const logger = { debug: () => undefined } as unknown as Logger;

it.each([
  ['this release', 0],
  ['an older release', 1],
])('the endpoints come from a node of %s with %i reads of its status', async (_, reads) => {
  const fixture = await createFixture();
  onTestFinished(fixture.close);
  const proto = loadProto();
  // An older release does not know the request's field.
  const GetStatus = { ...proto.cluster.GetStatus, requestDeserialize: () => ({ endpointsOnly: false }) };
  const wanted = endpointsOf(fakeStatus());
  const control = { status: vi.fn(async () => fakeStatus()), endpoints: async () => wanted };
  const cluster = reads === 0 ? proto.cluster : { ...proto.cluster, GetStatus };
  const { address } = await fixture.serve({ control, proto: { ...proto, cluster } });
  const client = createControlClient({ addresses: [address], tls: fixture.operator, logger });
  onTestFinished(client.close);
  expect(await client.endpoints()).toEqual(wanted);
  expect(control.status).toHaveBeenCalledTimes(reads);
});

it('all nodes count as older for packing if no voter lists its targets', async () => {
  const fixture = await createFixture();
  onTestFinished(fixture.close);
  const proto = loadProto();
  const cluster = { ...proto.cluster, ListTargets: { ...proto.cluster.ListTargets, path: '/older/Unknown' } };
  const { address } = await fixture.serve({ control: { status: async () => fakeStatus() } });
  const client = createControlClient({
    addresses: [address],
    tls: fixture.operator,
    logger,
    proto: { ...proto, cluster },
  });
  onTestFinished(client.close);
  expect(await client.targets()).toEqual(
    fakeStatus().nodes.map(({ nodeId, role }) => ({ nodeId, role, outdated: 'release' })),
  );
});
