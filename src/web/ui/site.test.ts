import type { ServerResponse } from 'node:http';
import { expect, it } from 'vitest';
import {
  fakeDeployment,
  fakeDomainsDetail,
  fakeProcessesDetail,
  fakeServiceDetail,
  fakeServices,
  fakeServiceView,
} from '../../client/testing/services.ts';
import { fakeClock, fakeSession } from '../../client/testing/world.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { createSite } from './site.ts';

const record = fakeDeployment({
  state: 'running',
  outcome: null,
  endedAt: '',
  deployment: {
    action: 'deploy',
    isFirst: false,
    hosts: { names: [], roles: [] },
    soakMs: 0,
    jobs: { releaseCommand: { nodeId: 'n1', state: 'running', why: '', lines: ['<b>table'], lineCount: 1 } },
  },
});

async function load(services: Partial<ServiceControl>, path = '/', token: string | null = 'csrf'): Promise<string> {
  const session = fakeSession({ getUpdate: async () => record }, { services: fakeServices(services) });
  const sent: string[] = [];
  const response = { writeHead: () => undefined, end: (text: string) => sent.push(text) } as unknown as ServerResponse;
  await createSite(session, fakeClock(), { who: 'ann' }).answer({ path, form: null, token }, response);
  return sent.join('');
}

it('the page shows a hint above the cluster if there is no service', async () => {
  expect(await load({})).toMatch(/No services yet.*claudecluster deploy.*<h2>Status/s);
});

it('the page shows the cluster if its nodes are too old for services', async () => {
  const list = () => Promise.reject(new ClusterError('refused', 'n1 is older', { next: 'claudecluster update' }));
  expect(await load({ list })).toMatch(/n1 is older.*claudecluster update.*3 of 3 voters/s);
});

it('the page shows a running deployment with its report, and no buttons to viewers', async () => {
  const list = async () => [fakeServiceView({ deployment: { ...record, action: 'deploy', nodes: 3 } })];
  expect(await load({ list })).toMatch(new RegExp(`value="${record.id}".*>pause<.*>resume<.*>abort<.*>revert<`));
  const readOnly = await load({ list }, '/', null);
  expect(readOnly).toContain(`<a href="/updates/${record.id}">Report`);
  expect(readOnly).not.toContain('<button');
  expect(await load({}, `/updates/${record.id}`)).toContain(`<h1>Deployment ${record.id}`);
});

it('the page shows the unhealthy instance among a thousand as text, and all on the page of the service', async () => {
  const nodes = Array(1_000)
    .fill(fakeServiceView().nodes[0])
    .map((node, at) => ({ ...node, nodeId: `w${at}` }));
  Object.assign(nodes[999], { healthy: false, state: 'unhealthy', reason: '<img src=x>' });
  const shop = fakeServiceDetail({ nodes });
  const page = await load({ list: async () => [shop] });
  expect(page).toMatch(/w999.*&lt;img.*shop is healthy on 999 of 1000 hosts/s);
  expect(page).not.toMatch(/w500|<img|No action required/);
  expect(await load({ show: async () => shop }, '/services/shop')).toContain('w500');
  expect(await load({}, '/services/No_Name')).toContain('Page not found');
});

it('the page shows the output of a migration as text', async () => {
  const list = async () => [fakeServiceView({ deployment: { ...record, action: 'deploy', nodes: 3 } })];
  expect(await load({ list })).toMatch(/running releaseCommand.*\| &[#\w]+;b/s);
});

it('the page shows an adopted service before its first deployment, with a bypassed guard', async () => {
  const adopted = { unit: 'old.service', code: '/srv/old', user: 'www', asRoot: false, original: '', bypassed: 'x' };
  const view = fakeServiceDetail({
    release: null,
    nodes: fakeServiceView().nodes.map((node) => ({ ...node, adopted })),
    notes: ['users differ'],
  });
  expect(await load({ list: async () => [view] })).toContain(
    'shop was changed outside claudecluster on n1, n2 and n3.',
  );
  expect(await load({ show: async () => view }, '/services/shop')).toMatch(/users differ.*old.service.*bypassed/s);
});

const withNodes = (change: object, first: object = {}) => ({
  list: async () => {
    const nodes = fakeServiceView().nodes.map((node, at) => ({ ...node, ...change, ...(at === 0 && first) }));
    return [fakeServiceView({ nodes })];
  },
});

it('the page does not call a committed release healthy that no host runs', async () => {
  const page = await load(withNodes({ release: { version: '0.9.0', buildHash: 'c'.repeat(64), gitCommit: '' } }));
  expect(page).toMatch(/<p>Running 0.9.0 on 3 hosts: .*?healthy on 3 of 3/);
});

it('the page marks a crash loop as a problem, and a normal start not', async () => {
  const starting = await load(withNodes({}, { state: 'starting', healthy: false, reason: 'not checked yet' }));
  expect(starting).toContain('▸ starting');
  expect(starting).not.toContain('✗');
  const looping = await load(withNodes({}, { crashLoop: true, restarts: 4, lastCrash: 'exit code 1' }));
  expect(looping).toMatch(/with a crash loop on 1 host.*✗ crash loop.*4 restarts in 10 min, last: exit code 1/s);
});

it('the page lists an unknown singleton and a failed run as problems, although all instances are healthy', async () => {
  const page = await load({ list: async () => [fakeProcessesDetail({ nodes: fakeServiceView().nodes })] });
  expect(page).toMatch(/✗ unknown: n3 is silent.*✗ failed on n1: exit code 2/s);
  expect(page).toMatch(/shop: singleton beat unknown\..*shop: job cleanup failed\./s);
  expect(page).not.toContain('No action required');
});

it('the page of a service shows its processes by host, its schedules and their runs', async () => {
  const { schedules = [] } = fakeProcessesDetail();
  const shop = fakeProcessesDetail({ schedules: schedules.map((one) => ({ ...one, runs: one.runs.slice(0, 1) })) });
  const page = await load({ show: async () => shop, schedules: async () => schedules }, '/services/shop');
  expect(page).toMatch(/web 1\/1, worker 1\/2.*<h2>Processes.*1 of 2.*✗ unhealthy: worker.2.*2 restarts/s);
  expect(page).toMatch(/<h2>Schedules.*Europe\/Berlin.*2026-02-18 02:00 UTC.*<h2>Recent runs.*✓ succeeded on n1/s);
  expect(await load({}, '/services/shop')).not.toMatch(/Processes|Singleton|Schedule|Recent runs/);
});

it('the page shows the domains of a service with their certificates, and asks for the missing DNS records', async () => {
  const page = await load({ list: async () => [fakeDomainsDetail()] });
  expect(page).toMatch(/https:..shop.example.com.*valid.*2026-05-01.*www.example.com. A 192.0.2.1/s);
  expect(page).toMatch(/shop: no certificate for www.example.com.*shop: proxy problem on n2/s);
});
