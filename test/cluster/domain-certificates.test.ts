/** Certificates of domains with real daemons, HAProxy and pebble. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Agent } from 'node:https';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startWebClient } from '../../scripts/lib/web-client.ts';
import { domainPki } from '../../src/daemon/certificates/domain-pki.ts';
import { validFor } from '../../src/deploy/domains/certificates/voter-keys.ts';
import { application, type Client, clientOf, deployArgs } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { exportCa, proxyPort } from '../support/domains.ts';
import { hasOwnEtcd } from '../support/own-etcd.ts';
import { type Pebble, startPebble } from '../support/pebble.ts';
import { waitFor } from '../support/wait.ts';

describe.skipIf(!hasOwnEtcd)('certificates of domains on three nodes', () => {
  let cluster: DevCluster;
  let client: Client;
  let pebble: Pebble;

  beforeAll(async () => {
    cluster = await startDevCluster({ nodes: 3 });
    client = clientOf(cluster);
    const { leader } = (await cluster.status()).cluster;
    const other = cluster.nodes.find(({ nodeId }) => nodeId !== leader);
    pebble = await startPebble({ dir: cluster.dir, httpPort: proxyPort(other?.base ?? '', 'http') });
  });
  afterAll(async () => {
    await pebble?.stop();
    await cluster?.stop();
  });

  async function serialAt(base: string, servername: string, ca: string): Promise<string> {
    const socket = connect({ host: '127.0.0.1', port: proxyPort(base), servername, ca });
    await once(socket, 'secureConnect');
    const { serialNumber } = socket.getPeerCertificate();
    socket.destroy();
    return serialNumber;
  }

  /** Waits until all proxies present the same certificate of this CA, and returns its serial number. */
  function served(domain: string, ca: string, replaced = ''): Promise<string> {
    const check = async (): Promise<string | undefined | false> => {
      const [serial, ...others] = new Set(
        await Promise.all(cluster.nodes.map(({ base }) => serialAt(base, domain, ca))),
      );
      return others.length === 0 && serial !== replaced && serial;
    };
    return waitFor(`the certificate of ${domain}`, check, { timeoutMs: 60_000, everyMs: 200 });
  }

  it('orders one when DNS is ready, through a node that is not the leader, and renews it under load', async () => {
    await client.run(['domains', 'settings', ...pebble.flags]);
    const manifest = { name: 'shop', port: undefined, domain: ['shop.example', 'shop.test'] };
    const { stdout } = await client.run(deployArgs(application('node', '1.0.0', { manifest })));
    expect(stdout).toContain(`from the CA at ${pebble.settings.directory}`);
    expect(stdout).toContain('it has no A or AAAA record');
    await pebble.setAddresses('shop.example', ['127.0.0.1']);
    const first = await served('shop.example', pebble.root);
    expect((await client.run(['domains'])).stdout).toMatch(/^shop.example +shop +ok +valid \(Pebble/m);

    const agent = new Agent({ ca: pebble.root, host: '127.0.0.1' });
    const hosts = cluster.nodes.map(({ nodeId, base }) => ({
      nodeId,
      url: `https://shop.example:${proxyPort(base)}`,
      agent,
    }));
    const load = startWebClient(hosts, 20);
    await client.run(['domains', 'renew', 'shop.example']);
    await served('shop.example', pebble.root, first).finally(load.stop);
    const { failures, answered } = await load.stop();
    expect([failures, answered > 0]).toEqual([[], true]);
    expect(pebble.counts()).toEqual({ orders: 2, certificates: 2 });
  });

  it("serves a user's own certificate until it is forgotten", async () => {
    const validity = validFor(100, Date.now());
    const ca = await domainPki.createVoterKey('local', validity);
    const { chain, privateKey } = await domainPki.signLocal(ca, 'shop.test', validity);
    const file = join(cluster.dir, 'own.pem');
    writeFileSync(file, chain + privateKey);
    await client.run(['domains', 'import', 'shop.test', '--cert', file]);
    expect(await served('shop.test', ca.certificate)).toBe(new X509Certificate(chain).serialNumber);
    await client.run(['domains', 'forget', 'shop.test']);
    await served('shop.test', await exportCa(cluster));
  });

  it('keeps the local CA through a CA rotation, until an operator replaces it', async () => {
    const ca = await exportCa(cluster);
    const before = await served('shop.test', ca);
    await client.run(['ca', 'rotate', '--root-key', join(cluster.dir, 'new-root.key')]);
    await client.run(['ca', 'rotate', '--continue']);
    await client.run(['domains', 'renew', 'shop.test']);
    await served('shop.test', ca, before);

    await client.run(['domains', 'replace-keys', '--yes']);
    const next = await waitFor('a new local CA', () => exportCa(cluster), { timeoutMs: 60_000, everyMs: 500 });
    expect(next).not.toBe(ca);
    await served('shop.test', next);
  });
});
