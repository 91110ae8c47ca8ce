/** The everyday commands, in each client that has them. They concern one service, `shop`. */
import type { ServiceDetail } from '../../../src/deploy/service-api.ts';
import { deploy, type Server, writeRelease } from '../small-services.ts';
import type { Clients } from './clients.ts';

export interface Subject extends Clients {
  server: Server;
}

export const clientNames = { cli: 'command line', mcp: 'MCP', page: 'page' };
export type ClientName = keyof typeof clientNames;

/** Each function returns the time of one use, in ms. */
export type EverydayCommand = { name: string } & Partial<Record<ClientName, (subject: Subject) => Promise<number>>>;

const service = 'shop';
const fields = ['data: [uploads]', 'overlap: true', 'schedule:', '  cleanup: {at: "@yearly", run: "true"}'];

export const deployShop = (server: Server): Promise<void> => deploy(server, service, fields);

/** Gives the service something for each command to show. */
export async function addShop(server: Server): Promise<void> {
  const type = (...words: string[]): Promise<string> => server.host.ok(['claudecluster', ...words], { input: 'value' });
  await deployShop(server);
  await deployShop(server);
  await type('secrets', 'set', service, 'TOKEN', '--yes');
  await type('snapshots', 'setup', service, '--repository', '/srv/shop', '--restore-file', '/root/restore', '--yes');
}

async function readShop({ host }: Server): Promise<ServiceDetail> {
  return JSON.parse(await host.ok(['claudecluster', 'services', 'show', service, '--json']));
}

const lastDeployment = async (server: Server): Promise<string> => (await readShop(server)).deployment?.id ?? '';
const newRelease = (server: Server): string => writeRelease(server, service, fields);

/** Those that change nothing come first, because each change adds to the history. */
export const everydayCommands: EverydayCommand[] = [
  {
    name: 'status',
    cli: ({ type }) => type(['status']),
    mcp: ({ call }) => call('cluster_status'),
    page: ({ load }) => load('/cluster'),
  },
  {
    name: 'services',
    cli: ({ type }) => type(['services']),
    mcp: ({ call }) => call('list_services'),
    page: ({ load }) => load('/'),
  },
  {
    name: 'services show',
    cli: ({ type }) => type(['services', 'show', service]),
    mcp: ({ call }) => call('list_services', { service }),
    page: ({ load }) => load(`/services/${service}`),
  },
  {
    name: 'logs',
    cli: ({ type }) => type(['logs', service]),
    mcp: ({ call }) => call('service_logs', { service }),
  },
  {
    name: 'logs --requests',
    cli: ({ type }) => type(['logs', service, '--requests']),
    mcp: ({ call }) => call('service_logs', { service, requests: true }),
  },
  { name: 'deployments', cli: ({ type }) => type(['deployments']) },
  { name: 'deployments list shop', cli: ({ type }) => type(['deployments', 'list', service]) },
  {
    name: 'deployments show',
    cli: ({ type }) => type(['deployments', 'show', service]),
    mcp: async ({ call, server }) => call('get_update', { updateId: await lastDeployment(server) }),
    page: async ({ load, server }) => load(`/updates/${await lastDeployment(server)}`),
  },
  { name: 'secrets list', cli: ({ type }) => type(['secrets', 'list', service]) },
  { name: 'domains', cli: ({ type }) => type(['domains']), mcp: ({ call }) => call('list_domains') },
  { name: 'jobs', cli: ({ type }) => type(['jobs', service]), mcp: ({ call }) => call('list_jobs', { service }) },
  { name: 'snapshots list', cli: ({ type }) => type(['snapshots', 'list', service]) },
  { name: 'run -- true', cli: ({ type }) => type(['run', service, '--', 'true']) },
  { name: 'jobs run', cli: ({ type }) => type(['jobs', 'run', service, 'cleanup']) },
  {
    name: 'deploy --dry-run',
    cli: ({ type, server }) => type(['deploy', newRelease(server), '--dry-run']),
    mcp: ({ call, server }) => call('deploy', { path: newRelease(server), dryRun: true }),
  },
  {
    name: 'deploy',
    cli: ({ type, server }) => type(['deploy', newRelease(server), '--yes']),
    mcp: ({ call, server }) => call('deploy', { path: newRelease(server) }),
  },
  {
    name: 'rollback',
    cli: ({ type }) => type(['rollback', service, '--yes']),
    mcp: ({ call }) => call('rollback', { service }),
  },
  {
    name: 'restart',
    cli: ({ type }) => type(['restart', service, '--yes']),
    mcp: ({ call }) => call('restart', { service }),
  },
  { name: 'secrets set', cli: ({ type }) => type(['secrets', 'set', service, 'TOKEN', '--yes'], `${Date.now()}`) },
];
