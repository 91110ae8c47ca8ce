import { request } from 'node:https';
import { afterEach, expect, it } from 'vitest';
import { type Ca, createCa, issueCert } from '../api/ca.ts';
import { type Tls, tlsFromPem } from '../api/tls.ts';
import { fingerprint } from '../api/trust.ts';
import { fakeSession, fakeWorld } from '../client/testing/world.ts';
import { ClusterError } from '../errors.ts';
import { type McpHttp, serveMcpHttp } from './http.ts';

const open: McpHttp[] = [];
afterEach(async () => {
  for (const one of open.splice(0)) await one.close();
});

const issueTls = async (ca: Ca, forPage = false): Promise<Tls> => {
  const { certPem: cert, keyPem: key } = await issueCert(ca, { role: 'deployer', name: 'agent', days: 1, forPage });
  return tlsFromPem({ ca: ca.certPem, cert, key });
};

async function serve() {
  const ca = await createCa('c');
  const world = {
    tls: await issueTls(ca),
    revoked: [] as string[],
    /** The error that the cluster returns instead of a result. */
    silence: null as ClusterError | null,
  };
  const session = fakeSession({
    checkCertificate: async ({ certificate }) => {
      if (world.silence !== null) throw world.silence;
      return { refused: world.revoked.includes(fingerprint(certificate)) ? 'it was revoked' : null };
    },
  });
  const { ctx, err } = fakeWorld(session);
  const served = await serveMcpHttp(ctx, 'agent.yaml', { listen: '127.0.0.1:0', tls: () => world.tls, version: '1' });
  open.push(served);
  /** Sends a request with this certificate on a new connection. The status is 0 if there was no response. */
  const knock = ({ cert, key }: Tls): Promise<number> =>
    new Promise((done) => {
      const options = { ca: world.tls.ca, cert, key, agent: false, method: 'POST' };
      const call = request(served.url, options, (answer) => done(answer.resume().statusCode ?? 0));
      call.on('error', () => done(0));
      call.end('{}');
    });
  return { ca, world, knock, err, pass: (ms: number) => ctx.clock.sleep(ms) };
}

const accepted = expect.toSatisfy((code: number) => code !== 0 && code !== 403);

it('MCP over HTTP rejects a revoked certificate even if another one with that name is valid', async () => {
  const { ca, world, knock, pass } = await serve();
  const [mine, lost] = [await issueTls(ca), await issueTls(ca)];
  expect([await knock(mine), await knock(lost)]).toEqual([accepted, accepted]);
  world.revoked.push(fingerprint(String(lost.cert)));
  await pass(5_000);
  expect([await knock(mine), await knock(lost)]).toEqual([accepted, 403]);
});

it('MCP over HTTP reloads the trusted CAs at each connection', async () => {
  const { world, knock } = await serve();
  const old = world.tls;
  world.tls = await issueTls(await createCa('c'));
  expect([await knock(world.tls), await knock(old)]).toEqual([accepted, 0]);
});

it('MCP over HTTP rejects page sessions, which have fewer rights', async () => {
  const { ca, knock } = await serve();
  expect(await knock(await issueTls(ca, true))).toBe(403);
});

it('MCP over HTTP uses cached results and rejects new certificates while no voter responds', async () => {
  const { ca, world, knock, pass } = await serve();
  const [known, fresh] = [await issueTls(ca), await issueTls(ca)];
  await knock(known);
  world.silence = new ClusterError('unavailable', 'no node answers');
  await pass(60_000);
  expect([await knock(known), await knock(fresh)]).toEqual([accepted, 403]);
  await pass(600_000);
  expect(await knock(known)).toBe(403);
});
