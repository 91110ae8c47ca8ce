/** `internal`, `uses`, `routes` and `access`, by the commands of a user. Each test continues from the one before. */
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import * as https from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { application, clientOf, deployArgs, eventually, get, type Variant } from '../support/applications.ts';
import { type DevCluster, startDevCluster } from '../support/dev-cluster.ts';
import { exportCa, proxyPort } from '../support/domains.ts';
import { longer } from '../support/longer.ts';
import { tempDir } from '../support/temp.ts';

let cluster: DevCluster;
let ca: string;
beforeAll(async () => {
  cluster = await startDevCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

/** Returns what the user reads, as one line. */
async function run(words: string | string[], code = 0, stdin = ''): Promise<string> {
  const result = await cluster.cli(typeof words === 'string' ? words.split(' ') : words, { stdin });
  const output = result.stdout + result.stderr;
  expect(result.code, output).toBe(code);
  expect(output.match(/.{0,80}claudecluster\.invalid/g), String(words)).toBeNull();
  return output.replace(/\s+/g, ' ');
}

/** It answers with its name, its version and the path. /call asks API_URL, and the path in BROKEN fails. */
function part(name: string, version: string, manifest: Variant['manifest']): string[] {
  const app = application('node', version, {
    manifest: { name, port: undefined, ...manifest },
    after: `server.removeAllListeners('request').on('request', async ({ url, headers }, response) => {
      if (process.env.FORCE_SSL && headers['x-forwarded-proto'] !== 'https')
        return response.writeHead(301, { location: 'https://' + headers.host + url }).end();
      if (process.env.SSO && url === '/') return response.writeHead(302, { location: 'https://login.test/' }).end();
      if (url === process.env.BROKEN) response.statusCode = 500;
      if (url !== '/call') return response.end([name, version, url].join(' '));
      const answer = await fetch(process.env.API_URL);
      response.writeHead(answer.status).end(await answer.text());
    });`,
  });
  mkdirSync(join(app.path, 'assets'));
  writeFileSync(join(app.path, 'assets', `${version}.js`), 'script');
  writeFileSync(join(app.path, 'call.js'), "console.log('got', await (await fetch(process.env.API_URL)).text());");
  return deployArgs(app);
}

const access = { password: 'LOGIN', except: ['/api/webhooks'] };
const api = (version: string, more = {}) =>
  part('api', version, { internal: true, environments: { staging: {} }, ...more });
const site = (version: string, more = {}) =>
  part('site', version, {
    domain: 'site.localhost',
    uses: ['api'],
    routes: { '/api': 'api' },
    assets: { '/assets': 'assets' },
    access,
    environments: { staging: { domain: 'staging.localhost' } },
    ...more,
  });
const setLogin = (login: string, code = 0) => run('secrets set site LOGIN --yes', code, login);

/** Returns the body of a success, or else the status. */
async function visit(path: string, auth?: string, domain = 'site.localhost'): Promise<string | number> {
  const url = `https://${domain}:${proxyPort(join(cluster.dir, 'n1'))}${path}`;
  const [response] = await once(
    https.get(url, { auth, agent: new https.Agent({ ca, host: '127.0.0.1' }) }),
    'response',
  );
  const body = await text(response);
  return response.statusCode === 200 ? body : response.statusCode;
}
const firstAnswer = (domain?: string) =>
  eventually('the certificate', async () => {
    ca = await exportCa(cluster);
    return visit('/', undefined, domain);
  });

it('a protected site gets 503 from its internal API until that is deployed', async () => {
  await setLogin('ann:one');
  expect(await run(site('1.0.0'))).toContain('api is not deployed, so requests for it get 503');
  expect(await firstAnswer()).toBe(401);
  const paths = ['/api/orders', '/call', '/apiary', '/assets/1.0.0.js', '/api/webhooks/paid'];
  const visitAll = (auth?: string) => Promise.all(paths.map((path) => visit(path, auth)));
  expect(await visitAll('ann:one')).toEqual([503, 503, 'site 1.0.0 /apiary', 'script', 503]);

  expect(await run(api('1.0.0'))).toContain('It is internal');
  expect(await visitAll()).toEqual([401, 401, 401, 401, 'api 1.0.0 /api/webhooks/paid']);
  expect((await visitAll('ann:one')).slice(0, 2)).toEqual(['api 1.0.0 /api/orders', 'api 1.0.0 /']);
});

longer('a caller without `web` has API_URL in its first releaseCommand, its worker and `run`', async () => {
  const processes = { worker: { run: ['sh', '-c', 'node call.js && exec sleep 3600'] } };
  const fields = { run: undefined, health: undefined, processes, uses: ['api'], releaseCommand: 'node call.js' };
  expect(await run(part('mailer', '1.0.0', fields))).toContain('got api 1.0.0');
  expect(await run('run mailer -- node call.js')).toContain('got api 1.0.0');
  await eventually('the worker', async () => (await run('logs mailer --process worker')).includes('got api 1.0.0'));
  expect(await run('services show mailer')).not.toContain('REQUESTS');
});

longer('`uses` needs no password', async () => {
  await run(part('monitor', '1.0.0', { run: 'sleep 3600', health: undefined, uses: ['site'] }));
  const call = 'fetch(process.env.SITE_URL).then((answer) => answer.text()).then(console.log)';
  expect(await run(['run', 'monitor', '--', 'node', '-e', call])).toContain('site 1.0.0 /');
  await run('services remove monitor --yes');
});

longer('a new password holds when its command returns, and a malformed or removed one is refused', async () => {
  await setLogin('ann:two');
  expect([await visit('/', 'ann:one'), await visit('/', 'ann:two')]).toEqual([401, 'site 1.0.0 /']);
  expect(await setLogin('three', 2)).toContain('user:password');
  expect(await run('secrets remove site LOGIN --yes', 3)).toContain('`access` needs the secret LOGIN');
  expect(await visit('/', 'ann:two')).toBe('site 1.0.0 /');
});

longer('staging needs its own password, and never reaches the API of production', async () => {
  const staging = [...site('1.0.0'), '--env', 'staging'];
  expect(await run(staging, 3)).toContain('secrets set site-staging LOGIN');
  // Outside the project, nothing says yet that this secret is a login.
  await run('secrets set site-staging LOGIN --yes', 0, 'no-colon');
  expect(await run(staging, 4)).toContain('user:password');
  await run('secrets set site-staging LOGIN --yes', 0, 'bob:one');
  await run(staging);
  expect(await firstAnswer('staging.localhost')).toBe(401);
  const visitApi = () => Promise.all(['/api', '/call'].map((path) => visit(path, 'bob:one', 'staging.localhost')));
  expect(await visitApi()).toEqual([503, 503]);
  expect(await run('status')).toContain('cannot reach api-staging');
  expect(await run('services')).toContain('cannot reach api-staging');
  await run([...api('9.0.0'), '--env', 'staging']);
  expect(await visitApi()).toEqual(['api 9.0.0 /api', 'api 9.0.0 /']);
  expect(await run('status')).not.toContain('cannot reach');
});

longer('an internal service has a smoke test, a verdict and figures', async () => {
  expect(await run(api('2.0.0', { env: { BROKEN: '/' } }), 4)).toContain('GET / got status 500');
  const [url = ''] = (await clientOf(cluster).show('api')).urls ?? [];
  let answers = 0;
  const call = () => Promise.allSettled([get(`${url}/api/a`), visit('/api/a', 'ann:two')]).then(() => answers++);
  const callers = setInterval(call, 100);
  onTestFinished(() => clearInterval(callers));
  await eventually('the callers', () => answers >= 100);
  expect(await run(api('3.0.0', { env: { BROKEN: '/api/a' }, soak: '20s' }), 4)).toContain('5xx');
  expect(await run('services show api')).toMatch(/REQUESTS.* 3\.0\.0 \w+ \d+ 100 %/);
  expect(await run('logs api --requests --lines 5')).toContain('/api/a');
  expect(await run('logs site --requests --lines 5')).not.toContain('/api/a');
});

longer('no view names a domain of an internal service', async () => {
  await run([...api('4.0.0'), '--json']);
  await run('rollback api --yes');
  for (const view of ['status', 'services', 'services show api', 'deployments show api', 'domains', 'audit tail'])
    for (const flag of ['', ' --json']) await run(view + flag);
  await run('maintenance on api');
  expect(await visit('/call', 'ann:two')).toBe(503);
  await run('maintenance off api --json');
});

longer('a deployment warns if an internal service redirects plain calls to HTTPS', async () => {
  const strict = (version: string, more = {}) =>
    part('strict', version, { internal: true, env: { FORCE_SSL: '1' }, ...more });
  expect(await run(strict('1.0.0'))).toContain('Warning: strict redirects plain calls to HTTPS (GET /)');
  expect(await run(strict('2.0.0', { env: { SSO: '1' } }))).not.toContain('Warning');
  expect(await run([...strict('3.0.0', { smoke: 'off', releaseCommand: 'node -v' }), '--json'])).toMatch(
    /"redirectedCall":"\/\w/,
  );
});

longer('a failed deployment that adds `access` warns that the site is public again', async () => {
  const domain = 'blog.localhost';
  const blog = (version: string, more = {}) => part('blog', version, { domain, ...more });
  const closed = { access: { allow: ['192.0.2.1'] } };
  const failing = { ...closed, releaseCommand: 'node missing.js' };
  await run(blog('1.0.0'));
  await firstAnswer(domain);
  expect(await run(blog('2.0.0', { ...closed, env: { BROKEN: '/' } }), 4)).toContain(`${domain} is public again`);
  await eventually('the public site', async () => (await visit('/', undefined, domain)) === 'blog 1.0.0 /');
  expect(await run([...blog('3.0.0', failing), '--json'], 4)).toContain(`"publicAgain":["${domain}"]`);
  expect(await run(blog('4.0.0', closed))).not.toContain('public again');
  expect(await run(blog('5.0.0', failing), 4)).not.toContain('public again');
});

longer('only a successful deployment removes `access`, and a rollback keeps it', async () => {
  expect(await run(site('2.0.0', { access: undefined }), 3)).toContain('write `access: public`');
  await run(site('2.0.0', { access: 'public', env: { BROKEN: '/' } }), 4);
  expect(await visit('/')).toBe(401);
  await run(site('3.0.0', { access: 'public', routes: undefined }));
  expect(await visit('/api')).toBe('site 3.0.0 /api');
  await run(site('4.0.0'));
  await run('rollback site --yes');
  expect([await visit('/'), await visit('/assets/4.0.0.js')]).toEqual([401, 401]);
  expect([await visit('/', 'ann:two'), await visit('/api', 'ann:two')]).toEqual(['site 3.0.0 /', 'api 1.0.0 /api']);
});

longer(
  'a fresh cluster restores the site with its protection, before its API',
  async () => {
    const dir = tempDir('parts');
    for (const name of ['site', 'api']) {
      await run(`snapshots setup ${name} --repository ${dir}/${name} --restore-file ${dir}/${name}.restore --yes`);
      await run(`snapshots save ${name} --json`);
    }
    await cluster.stop();
    cluster = await startDevCluster({ nodes: 1 });
    expect(await run(`snapshots restore site --from ${dir}/site.restore --yes`)).toContain('api is not deployed');
    expect([await firstAnswer(), await visit('/api', 'ann:two')]).toEqual([401, 503]);
    await run(`snapshots restore api --from ${dir}/api.restore --yes`);
    await run('snapshots status api --json');
    expect([await visit('/api', 'ann:two'), await visit('/call', 'ann:two')]).toEqual([
      'api 1.0.0 /api',
      'api 1.0.0 /',
    ]);
  },
  600_000,
);

longer('a target can be stopped and removed, with a warning about its callers', async () => {
  for (const command of ['stop', 'services remove']) {
    expect(await run(`${command} api --yes`)).toContain('site needs api');
    expect([await visit('/api', 'ann:two'), await visit('/call', 'ann:two')]).toEqual([503, 503]);
  }
});
