import { get as getPlain } from 'node:http';
import { get } from 'node:https';
import { expect, it } from 'vitest';
import { createCa, issueCert } from '../api/ca.ts';
import { tlsFromPem } from '../api/tls.ts';
import { listenHttp, type Route } from './listener.ts';

const routes: Record<string, Route> = {
  '/metrics': async (response) => void response.end('all is well'),
  '/broken': async () => {
    throw new Error('secret detail');
  },
};
const good = { refusal: () => null };

async function issueTls(clusterId: string, ca = createCa(clusterId)) {
  const { certPem: trusted, ...rest } = await ca;
  const { certPem: cert, keyPem: key } = await issueCert(
    { ...rest, certPem: trusted },
    { role: 'viewer', name: 'tv', days: 1 },
  );
  return tlsFromPem({ ca: trusted, cert, key });
}

it('the HTTP listener on loopback needs no certificate, checks the Host header, and hides error details', async () => {
  const listener = await listenHttp({ listen: '127.0.0.1:0', tls: await issueTls('c'), revoked: good, routes });
  const ask = async (path: string, method = 'GET'): Promise<[number, string]> => {
    const response = await fetch(`http://${listener.address}${path}`, { method });
    return [response.status, await response.text()];
  };
  try {
    expect(await ask('/metrics?x=1')).toEqual([200, 'all is well']);
    expect(await ask('/metrics', 'POST')).toEqual([405, 'method not allowed: use GET\n']);
    expect(await ask('/../etc/passwd')).toEqual([404, 'not found; available paths: /metrics /broken\n']);
    // DNS rebinding: another site points its own name at this host.
    const askAs = (host: string): Promise<number | undefined> =>
      new Promise((resolve) => {
        const headers = { host };
        getPlain(`http://${listener.address}/metrics`, { headers }, (answer) => resolve(answer.resume().statusCode));
      });
    for (const name of ['evil.example', '127.evil.example', '127.0.0.1.evil.example', 'localhost.evil.example:80']) {
      expect(await askAs(name), name).toBe(403);
    }
    for (const name of ['localhost', '127.0.0.1:80', '127.1.2.3', '[::1]:80']) {
      expect(await askAs(name), name).toBe(200);
    }
    expect(await ask('/broken')).toEqual([500, 'internal error\n']);
  } finally {
    listener.close();
  }
});

it('the HTTP listener on other addresses requires an unrevoked certificate of the cluster', async () => {
  // This is loopback too, but in a notation that the listener treats like any other address.
  const host = '[::ffff:127.0.0.1]';
  const ca = await createCa('c');
  const tls = await issueTls('c', Promise.resolve(ca));
  let revoked = false;
  const refusal = () => (revoked ? ({ message: 'revoked' } as never) : null);
  const listener = await listenHttp({ listen: `${host}:0`, tls, revoked: { refusal }, routes });
  const ask = (client: object): Promise<string> =>
    new Promise((resolve) => {
      const options = { ca: tls.ca, checkServerIdentity: () => undefined, agent: false, ...client };
      get(`https://${listener.address}/metrics`, options, (response) => {
        response.on('data', (text: Buffer) => resolve(`${response.statusCode} ${text}`.trim()));
      }).on('error', () => resolve('refused'));
    });
  try {
    expect(await ask({ cert: tls.cert, key: tls.key })).toBe('200 all is well');
    expect(await ask({})).toBe('refused');
    const stranger = await issueTls('c');
    expect(await ask({ cert: stranger.cert, key: stranger.key })).toBe('refused');
    revoked = true;
    expect(await ask({ cert: tls.cert, key: tls.key })).toBe('403 revoked');
  } finally {
    listener.close();
  }
});
