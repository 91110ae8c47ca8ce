/** A pipeline with the file of an app-deployer. It reaches one of three voters, which is not the leader. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createEtcdStore } from '../../src/adapters/etcd/store.ts';
import { loadTls } from '../../src/api/tls.ts';
import type { LivePem } from '../../src/base/live-tls.ts';
import { keys } from '../../src/base/store-keys.ts';
import type { HostLogLine } from '../../src/client/services/logs.ts';
import { loadClientConfig } from '../../src/config/client.ts';
import { application, clientOf, deployArgs, eventually } from '../support/applications.ts';
import { type DevNode, startDevCluster } from '../support/dev-cluster.ts';
import { forwardPort, startProxy } from '../support/gateways.ts';
import { storeOptionsOf } from './support/store-access.ts';

const hosts = ['n1', 'w1'];
const publicName = 'deploy.invalid:443';
const payloadBytes = 3_000_000;

function shop(version: string, before = "console.log('hello from shop');") {
  const app = application('node', version, { manifest: { hosts }, before });
  writeFileSync(join(app.path, 'payload'), randomBytes(payloadBytes));
  return app;
}

it('a CI file deploys, rolls back and reads logs behind NAT and a proxy, and does nothing else', {
  timeout: 900_000,
}, async () => {
  const cluster = await startDevCluster({ workers: 1, startMs: 180_000 });
  onTestFinished(cluster.stop);
  const operator = clientOf(cluster);
  const { leader } = (await cluster.status()).cluster;
  const voter = cluster.nodes.find(({ nodeId }) => nodeId !== leader) as DevNode;
  const nat = await forwardPort(voter.address);
  const proxy = await startProxy({ [publicName]: voter.address });
  const create = ['operator', 'create', 'ci', '--role', 'app-deployer', '--service', 'shop', '--address', nat.address];
  const { stdout: text } = await operator.run(create);
  const file = join(cluster.dir, 'ci.yaml');
  writeFileSync(file, text);
  const pipeline =
    (config: string) =>
    async (args: string[], code = 0) => {
      const result = await cluster.cli(args, { config, env: { https_proxy: proxy.url, no_proxy: nat.address } });
      expect(result.code, `${args.join(' ')}\n${result.stdout.slice(-3000)}${result.stderr}`).toBe(code);
      return result;
    };
  const behindNat = pipeline(file);
  const behindProxy = pipeline(btoa(text.replace(nat.address, publicName)));

  const first = shop('1.0.0');
  expect((await behindNat([...deployArgs(first), '--json'])).json.at(-1)).toMatchObject({ outcome: 'committed' });
  expect(nat.received()).toBeGreaterThan(payloadBytes);
  expect(proxy.received()).toBe(0);
  await behindNat(['operator', 'renew']);

  for (const [index, ci] of [behindProxy, behindNat].entries()) {
    const { json } = await ci([...deployArgs(shop(`2.0.${index}`)), '--json']);
    expect(json.at(-1)).toMatchObject({ outcome: 'committed' });
    await ci(['rollback', 'shop', '--yes', '--json']);
    await operator.runsOn(first, hosts);
    const lines = (await ci(['logs', 'shop', '--json'])).json as HostLogLine[];
    const greeted = lines.filter((line) => line.text === 'hello from shop').map(({ nodeId }) => nodeId);
    expect(new Set(greeted)).toEqual(new Set(hosts));
  }
  expect(proxy.received()).toBeGreaterThan(payloadBytes);
  const failed = await behindProxy([...deployArgs(shop('3.0.0', "throw new Error('no database');")), '--json'], 4);
  expect(JSON.stringify(failed.json.at(-1))).toContain('no database');
  expect((await operator.show('shop')).deployment?.startedBy).toMatch(/^app-deployer\/ci /);

  await operator.run(['services', 'create', 'blog']);
  const blog = application('node', '1.0.0', { manifest: { name: 'blog' } });
  const others = ['status', 'logs blog', 'stop shop --yes', 'secrets list shop', 'ui'].map((line) => line.split(' '));
  for (const args of [deployArgs(blog), ...others]) {
    expect((await behindNat(args, 1)).stderr).toContain('app-deployer ci may not');
  }

  const readStoreAs = async (config?: string) => {
    const options = storeOptionsOf(voter);
    const own = options.tls as LivePem;
    const { cert, key } = config === undefined ? own : loadTls(loadClientConfig(config).tls);
    const store = createEtcdStore({ ...options, tls: { ca: own.ca, cert, key } });
    return store.get(keys.epoch).finally(() => store.close());
  };
  for (const config of [file, join(cluster.dir, 'w1', 'config.yaml')]) {
    await expect(readStoreAs(config)).rejects.toMatchObject({ code: 'unavailable' });
  }
  expect(await readStoreAs()).not.toBeNull();

  await operator.run(['certs', 'revoke', 'ci']);
  await eventually('the file to be refused', async () =>
    (await behindNat(['logs', 'shop'], 1)).stderr.includes('revoked'),
  );
});
