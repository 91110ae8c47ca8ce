/** Real requests decide about a release of Node-RED, whose health check passes while one of its flows throws. */
import { rm } from 'node:fs/promises';
import { expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { fetchFrom, localSite, proxyPackages } from '../hosts/support/domains.ts';
import { underRequests } from '../hosts/support/errors.ts';
import { waitFor } from '../support/wait.ts';
import { npmProject, typeIn } from './support/project.ts';

const { hosts, at, fleet } = useHosts(3, { also: proxyPackages, defaults: 'proxy: { trusted: [10.0.0.0/8] }\n' });

const manifest = `name: flows
run: node_modules/.bin/node-red --userDir $STATE_DIRECTORY --port $PORT --no-telemetry flows.json
health: /healthz
domain: flows.test
overlap: true
stopSignal: SIGINT
soak: 15s
`;

/** The flow gives the response that the traffic client expects. With `throws`, every fifth request gets 500. */
function flowsOf(version: string, throws: boolean): string {
  const echo = `context.set('count', (context.get('count') ?? 0) + 1);
    if (${throws} && context.get('count') % 5 === 0) throw new Error('no such order');
    const body = msg.req.method === 'POST' ? String(msg.payload) : '';
    return { ...msg, payload: env.get('CLAUDECLUSTER_NODE') + ' ${version}\\n' + body };`;
  const nodes = [
    { id: 'health', type: 'http in', method: 'get', url: '/healthz', wires: [['respond']] },
    ...['get', 'post'].map((method) => ({ id: method, type: 'http in', method, url: '/echo/:ms', wires: [['echo']] })),
    { id: 'echo', type: 'function', func: echo, outputs: 1, wires: [['respond']] },
    { id: 'respond', type: 'http response', wires: [] },
    { id: 'catch', type: 'catch', wires: [['fail']] },
    { id: 'fail', type: 'http response', statusCode: '500', wires: [] },
  ];
  return JSON.stringify([{ id: 'main', type: 'tab' }, ...nodes.map((node) => ({ ...node, z: 'main', x: 0, y: 0 }))]);
}

it('a flow that throws is rolled back on one host, and its fix is committed after a canary share', async () => {
  const project = await npmProject('npm init --yes && npm install --save-exact node-red@5.0.7');
  project.write('claudecluster.yaml', manifest);
  const deploy = (version: string, throws: boolean, ...flags: string[]): Promise<string> => {
    project.write('flows.json', flowsOf(version, throws));
    return typeIn(at(0), project, ['claudecluster', 'deploy', '--version', version, '--yes', ...flags], throws ? 4 : 0);
  };
  await deploy('1.0.0', false);
  const site = await localSite(at(0), 'flows.test');
  for (const host of hosts) await waitFor('the site', () => fetchFrom(host, site, '/healthz'), { timeoutMs: 60_000 });

  // A host needs a history of the previous release to tell a fifth of failures from chance.
  await underRequests(fleet(), hosts, site, async () => {
    const hasHistory = async () => /[1-9]\d{3} requests\/min/.test(await at(0).ok(['claudecluster', 'services']));
    await waitFor('1,000 requests', hasHistory, { timeoutMs: 120_000, everyMs: 3_000 });
  });
  const bad = await underRequests(fleet(), hosts, site, async () => {
    expect(await deploy('2.0.0', true)).toMatch(/failed: \d+ of \d+ requests got 5xx[\s\S]*never served 2\.0\.0/);
  });
  expect(Object.keys(bad.answers).filter((answer) => answer.endsWith('2.0.0'))).toHaveLength(1);

  const good = await underRequests(fleet(), hosts, site, async () => {
    expect(await deploy('2.0.1', false, '--canary-share', '10%', '--canary-for', '10s')).toMatch(/2\.0\.1 +10 %/);
  });
  expect(good.failures).toEqual([]);
  await typeIn(at(0), project, ['claudecluster', 'services']);
  await rm(project.dir, { recursive: true, force: true });
}, 900_000);
