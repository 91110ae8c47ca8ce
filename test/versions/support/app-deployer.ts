import { once } from 'node:events';
import { join } from 'node:path';
import { expect } from 'vitest';
import { createControlClient } from '../../../src/api/control-client.ts';
import { fromStatus, isUnknownCall } from '../../../src/api/errors.ts';
import { loadCa } from '../../../src/api/pem-files.ts';
import { loadProto } from '../../../src/api/proto.ts';
import type { DevCluster } from '../../support/dev-cluster.ts';
import { tlsFor } from '../../support/grpc-fixture.ts';

/** Calls every method of an earlier release with an app-deployer's certificate from the cluster's own CA. */
export async function expectAppDeployerRejected({ dir, nodes }: DevCluster): Promise<void> {
  const tls = await tlsFor(await loadCa(join(dir, 'ca')), 'app-deployer', 'ci');
  const proto = loadProto();
  const addresses = nodes.map(({ address }) => address);
  const control = createControlClient({ addresses, tls, proto, channel: { connectTimeoutMs: 30_000 } });
  try {
    await expect(control.status()).rejects.toMatchObject({ code: 'denied' });
    await expect(control.endpoints()).rejects.toThrow('does not support services');
    for (const method of [proto.agent, proto.cluster, proto.worker].flatMap((service) => Object.values(service))) {
      const call = await control.entry().duplex(method, { timeoutMs: 30_000 });
      const error = fromStatus(await once(call.end({}).resume(), 'status').catch((thrown) => thrown), 'n1');
      expect(error.code === 'denied' || isUnknownCall(error), `${method.path}: ${error.message}`).toBe(true);
    }
  } finally {
    control.close();
  }
}
