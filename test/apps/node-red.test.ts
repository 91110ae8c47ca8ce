/** Node-RED with a login, and flows that count visits in persistent context. */
import { expect } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { describeLifecycle, type Version } from './support/lifecycle.ts';
import { npmProject } from './support/project.ts';

const password = 'only-for-this-test';

function flowsOf(version: Version, ...more: object[]): string {
  const count = `flow.set('visits', (flow.get('visits') ?? 0) + 1);
    return { ...msg, payload: { version: '${version}', visits: flow.get('visits') } };`;
  const nodes = [
    { id: 'health', type: 'http in', method: 'get', url: '/healthz', wires: [['respond']] },
    { id: 'visit', type: 'http in', method: 'get', url: '/visit', wires: [['count']] },
    { id: 'count', type: 'function', func: count, outputs: 1, wires: [['respond']] },
    { id: 'respond', type: 'http response', wires: [] },
    ...more,
  ];
  return JSON.stringify([{ id: 'main', type: 'tab' }, ...nodes.map((node) => ({ ...node, z: 'main', x: 0, y: 0 }))]);
}

let visits = 0;

describeLifecycle({
  section: 'Node-RED',
  async create() {
    const project = await npmProject('npm init --yes && npm install --save-exact node-red@5.0.7');
    // The hash is full of `$`, and the login works only if it arrives unchanged.
    const hash = await project.sh(`node -p "require('bcryptjs').hashSync('${password}', 8)"`);
    project.write(
      '.env',
      `export CREDENTIAL_SECRET="only for this test" # encrypts credentials\nADMIN_PASSWORD_HASH=${hash}`,
    );
    return project;
  },
  versions: {
    '1.0.0': (project) => project.write('flows.json', flowsOf('1.0.0')),
    '2.0.0': (project) => project.write('flows.json', flowsOf('2.0.0')),
    // The node's package is not installed. Node-RED keeps running, but starts no flow.
    '3.0.0': (project) => project.write('flows.json', flowsOf('3.0.0', { id: 'mail', type: 'e-mail', wires: [] })),
  },
  cause: /404/,
  logLine: /Started flows/,
  async expectServing(request, version) {
    // Node-RED listens before its flows have started.
    await waitFor('the flows', async () => (await request('/healthz')).status === 200, { timeoutMs: 30_000 });
    // Node-RED writes context every 30 s and when it stops, so the count also shows that each stop was graceful.
    visits += 1;
    expect(JSON.parse((await request('/visit')).body)).toEqual({ version, visits });

    expect((await request('/flows')).status).toBe(401);
    const form = { client_id: 'node-red-admin', grant_type: 'password', scope: 'read', username: 'admin', password };
    const { access_token: token } = JSON.parse((await request('/auth/token', { form })).body) as Record<string, string>;
    const flows = await request('/flows', { headers: { Authorization: `Bearer ${token}` } });
    expect(flows).toMatchObject({ status: 200, body: expect.stringContaining(version) });
  },
});
