/** The leader's certificates against the real pebble. Two small servers give the proxies' stateless answer. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import { createAcme } from '../../src/adapters/acme.ts';
import { checkDomain } from '../../src/adapters/acme-check.ts';
import { systemClock } from '../../src/adapters/system-clock.ts';
import { domainPki } from '../../src/daemon/certificates/domain-pki.ts';
import { createVault } from '../../src/daemon/certificates/vault.ts';
import { splitChain } from '../../src/deploy/domains/certificates/own-certificate.ts';
import { dayMs } from '../../src/deploy/domains/certificates/plan-certificate.ts';
import type { CertificateRecord } from '../../src/deploy/domains/certificates/stored.ts';
import type { Acme, CertificatePorts } from '../../src/ports/certificates.ts';
import type { Store } from '../../src/ports/store.ts';
import { certificateCluster } from '../support/certificate-leader.ts';
import { letIssue } from '../support/issuing.ts';
import { type Pebble, startPebble } from '../support/pebble.ts';
import { removeDir, tempDir } from '../support/temp.ts';
import { waitFor } from '../support/wait.ts';

const dir = tempDir('acme');
const addresses = ['127.0.0.2', '127.0.0.3'];
const servers: Server[] = [];
let pebble: Pebble;
let cluster: Awaited<ReturnType<typeof certificateCluster>>;
let leader: ReturnType<typeof cluster.elect>;
let aheadMs = 0;
let atStart = { orders: 0, certificates: 0 };

const clock = {
  ...systemClock,
  wallIso: () => new Date(Date.now() + aheadMs).toISOString(),
  // pebble has no replicas to wait for. acme-boulder.test.ts checks the pauses.
  sleep: (ms: number, signal?: AbortSignal) => systemClock.sleep(Math.min(ms, 100), signal),
};
const portsOf = (store: Store, env: NodeJS.ProcessEnv = {}): CertificatePorts => ({
  defaultDirectory: null,
  acme: (account, signal) => createAcme(account, signal, env),
  checkDomain,
  pki: domainPki,
  vault: createVault(store, dir),
});

async function listen(server: Server, address: string, port = 0): Promise<number> {
  servers.push(server);
  await once(server.listen(port, address), 'listening');
  return (server.address() as AddressInfo).port;
}

beforeAll(async () => {
  await letIssue(dir);
  let httpPort = 0;
  for (const address of addresses) {
    const proxy = createServer(({ url = '', headers: { host = '' } }, response) => {
      const thumbprint = cluster.challenges.get(host.replace(/:\d+$/, ''));
      response.writeHead(thumbprint === undefined ? 404 : 200).end(`${url.split('/').at(-1)}.${thumbprint}`);
    });
    httpPort = await listen(proxy, address, httpPort);
  }
  await listen(
    createServer((_, response) => response.end('the old shop')),
    '127.0.0.5',
    httpPort,
  );
  pebble = await startPebble({ dir, httpPort });
});
afterAll(async () => {
  await pebble?.stop();
  for (const server of servers) server.close();
  removeDir(dir);
});
beforeEach(async () => {
  aheadMs = 0;
  atStart = pebble.counts();
  cluster = await certificateCluster(clock, portsOf);
  leader = cluster.elect();
  const settings = { ...pebble.settings, email: 'ops@example.com' };
  await leader.certificates.change({ do: 'configure', settings }, leader.epoch);
});
afterEach(() => leader.stop());

function tendUntil<T>(domain: string, condition: (record: CertificateRecord) => T | undefined | false): Promise<T> {
  const check = async (): Promise<T | undefined | false> => {
    leader.tend(domain);
    return condition(await cluster.recordOf(domain));
  };
  return waitFor(domain, check, { timeoutMs: 30_000 }).catch((cause: unknown) => {
    throw new Error(cluster.logged.join('\n'), { cause });
  });
}

async function obtain(domain: string, replaced = '') {
  const certificate = await tendUntil(domain, ({ certificate }) => certificate?.id !== replaced && certificate);
  const [leaf, issuer] = splitChain(certificate.chain).map((pem) => new X509Certificate(pem));
  expect(issuer?.verify(new X509Certificate(pebble.root).publicKey)).toBe(true);
  expect(leaf?.checkHost(domain)).toBe(domain);
  expect(leaf?.checkPrivateKey(createPrivateKey((await cluster.keyOf(domain)) ?? ''))).toBe(true);
  return certificate;
}

const expectOrdered = (orders: number, certificates = orders) =>
  expect
    .poll(pebble.counts)
    .toEqual({ orders: atStart.orders + orders, certificates: atStart.certificates + certificates });

it('a certificate is ordered, and renewed with a new key when it is due, and no key is readable', async () => {
  await pebble.setAddresses('shop.example', addresses);
  const first = await obtain('shop.example');
  const firstKey = await cluster.keyOf('shop.example');
  const { renewAtMs } = await tendUntil('shop.example', ({ certificate }) => certificate?.askAtMs !== 0 && certificate);
  expect(cluster.challenges.size).toBe(0);
  expect((renewAtMs - Date.now()) / dayMs).toBeCloseTo(60, -1);
  expect((await leader.certificates.view()).of('shop', 'shop.example')).toMatchObject({
    state: 'valid',
    dns: { state: 'ok' },
  });
  await expectOrdered(1);

  aheadMs = renewAtMs - Date.now();
  const second = obtain('shop.example', first.id);
  // The CA's clock has not moved, so the new certificate must not look due as well.
  await tendUntil('shop.example', ({ order }) => order);
  aheadMs = 0;
  await second;
  expect(await cluster.keyOf('shop.example')).not.toBe(firstKey);
  await expectOrdered(2);
  expect(JSON.stringify([cluster.memory.held, cluster.logged])).not.toContain('PRIVATE KEY');
});

it('nothing is ordered while a name has no address, a dead one or a foreign one', async () => {
  const problem = (text: string) =>
    tendUntil('moved.example', ({ failure }) => failure?.seen.includes(text) && failure.seen);
  const repair = async (to: string[]): Promise<void> => {
    await pebble.setAddresses('moved.example', to);
    aheadMs += 600_000;
  };
  await problem('it has no A or AAAA record');
  await repair([...addresses, '127.0.0.4', '127.0.0.5']);
  expect(await problem('127.0.0.4')).toBe(
    `moved.example does not lead to the proxies of shop: 127.0.0.4 does not answer on port ${pebble.settings.checkPort} ` +
      '(ECONNREFUSED); 127.0.0.5 is another server, or not a host of the service (HTTP 200)',
  );
  expect((await leader.certificates.view()).of('shop', 'moved.example')).toMatchObject({
    state: 'pending',
    dns: { state: 'wrong', records: ['moved.example. A 192.0.2.1', 'moved.example. A 192.0.2.2'] },
  });
  await expectOrdered(0);
  await repair(addresses);
  await obtain('moved.example');
  await expectOrdered(1);
});

it('a name that only the CA can reach, as behind NAT, gets its certificate', async () => {
  const silent = createServer((_, response) => response.destroy());
  const checkPort = await listen(silent, '127.0.0.2');
  await leader.certificates.change({ do: 'configure', settings: { checkPort } }, leader.epoch);
  await pebble.setAddresses('nat.example', ['127.0.0.2']);
  await obtain('nat.example');
  await expectOrdered(1);
});

it("without the check, a failed validation shows the CA's reason, and `renew` tries again at once", async () => {
  await leader.certificates.change({ do: 'configure', settings: { skipCheck: true } }, leader.epoch);
  await pebble.setAddresses('dead.example', ['127.0.0.4']);
  const failure = await tendUntil('dead.example', (record) => record.failure);
  expect(failure).toMatchObject({ refusals: 1, seen: expect.stringMatching(/ended the order: connection: .*refused/) });
  expect(failure.retryAtMs - failure.atMs).toBe(120_000);
  await pebble.setAddresses('dead.example', addresses);
  await leader.certificates.change({ do: 'renew', service: 'shop', domain: 'dead.example' }, leader.epoch);
  await obtain('dead.example');
  await expectOrdered(2, 1);
});

it("the directory's certificate must be trusted, and the request goes through https_proxy", async () => {
  const tunnels: string[] = [];
  const proxy = createServer().on('connect', ({ url = '' }, client) => {
    tunnels.push(url);
    const server = connect(Number(url.split(':')[1]), '127.0.0.1', () => client.write('HTTP/1.1 200 OK\r\n\r\n'));
    for (const socket of [client, server]) socket.on('error', () => undefined);
    client.pipe(server).pipe(client);
  });
  const https_proxy = `127.0.0.1:${await listen(proxy, '127.0.0.1')}`;
  leader = cluster.elect(cluster.memory.store, portsOf(cluster.memory.store, { https_proxy }));
  await pebble.setAddresses('office.example', addresses);
  await leader.certificates.change({ do: 'configure', settings: { caBundle: null } }, leader.epoch);
  const { seen } = await tendUntil('office.example', (record) => record.failure);
  expect(seen).toMatch(/^cannot reach .* through the proxy .*: unable to verify/);
  await leader.certificates.change({ do: 'configure', settings: pebble.settings }, leader.epoch);
  await obtain('office.example');
  expect(new Set(tunnels)).toEqual(new Set([new URL(pebble.settings.directory).host]));
});

/** The former leader freezes when the call has taken effect, and wakes up once the next one has the certificate. */
it.each(['challenge', 'request', 'createOrder', 'url', 'answer', 'finalize', 'download'])(
  'a leader that is replaced after the step "%s" causes no second order',
  async (step) => {
    const domain = `${step.toLowerCase()}.example`;
    await pebble.setAddresses(domain, addresses);
    let wake: (() => void) | undefined;
    const freezeAfter = async <T>(isDue: boolean, call: Promise<T>): Promise<T> => {
      const result = await call;
      if (isDue && wake === undefined)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      return result;
    };
    const written = { challenge: '\\"challenge\\":', request: '\\"csr\\":', url: '\\"url\\":' }[step];
    const { store: real } = cluster.memory;
    const txn: Store['txn'] = (compares, ops) =>
      freezeAfter(written !== undefined && JSON.stringify(ops).includes(written), real.txn(compares, ops));
    const acme: CertificatePorts['acme'] = (account, signal) => {
      const client = createAcme(account, signal, {});
      const call = client[step as keyof Acme];
      return { ...client, [step]: (one: string, two: string) => freezeAfter<unknown>(true, call(one, two)) };
    };
    const former = cluster.elect({ ...real, txn }, { ...portsOf(real), acme });
    former.tend(domain);
    await waitFor(step, () => wake, { timeoutMs: 30_000 });

    leader = cluster.elect();
    const { id } = await obtain(domain);
    wake?.();
    await tendUntil(domain, ({ certificate }) => certificate?.askAtMs !== 0);
    former.stop();
    await expectOrdered(1);
    expect(await cluster.recordOf(domain)).toMatchObject({ certificate: { id }, obtainedMs: [expect.any(Number)] });
  },
);
