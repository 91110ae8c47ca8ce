/** The ways to deploy, besides those of pm2.ts and nomad.ts. Their files are in ways/. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readinessSetting } from '../../../test/hosts/support/balancers.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { status } from '../claudecluster.ts';
import { allHealthy, formCluster } from '../hosts.ts';
import type { App } from './apps.ts';
import { askHaproxy, type Site, sourceOf, ways } from './site.ts';
import type { Source } from './sources.ts';

export interface DeployMethod {
  name: string;
  /** The files that the user maintains. */
  files: string[];
  /** The directory of a host that has everything that the method stores. */
  store: string;
  /** Sets the method up, once for all applications. */
  prepare?(site: Site): Promise<void>;
  /** Prepares the first deployment of an application. */
  add(site: Site, app: App): Promise<void>;
  /** Stops the application and deletes its releases. */
  remove(site: Site, app: App): Promise<void>;
  /** Does what a developer does between a change and its deployment. It is not measured. */
  publish?(site: Site, app: App): Promise<void>;
  /** The command that deploys the application's directory from the desk. */
  deploy(app: App): string[];
  /** Returns the CA of the application's domain. A method without it has no proxy. */
  exportCa?(site: Site): Promise<string>;
  /** Finds the host whose daemon drives deployments, if the command does not. */
  leader?(site: Site): Promise<Host>;
  /** Waits for a deployment that outlives its command. */
  finish?(site: Site, app: App): Promise<void>;
  /** Does an operator's repairs, after the state has been measured. */
  repair?(site: Site): Promise<void>;
}

interface Placement {
  site: Site;
  method: DeployMethod;
  app: App;
}

/** Adds the applications, runs `work`, and removes the applications. */
export async function withApps<T>(runs: Placement[], work: () => Promise<T>): Promise<T> {
  for (const { site, method, app } of runs) await method.add(site, app);
  const result = await work();
  for (const { site, method, app } of runs) await method.remove(site, app);
  return result;
}

export const withApp = <R extends Placement, T>(run: R, work: (run: R) => Promise<T>): Promise<T> =>
  withApps([run], () => work(run));

export const filesOf = (...names: string[]): string[] => names.map((name) => join(ways, name));
const withTimes = ({ ready, drain }: App): string[] => [`READY=${ready}`, `DRAIN=${drain}`];

/** The methods that restart a unit of the host, whichever application that runs. */
const withUnit = {
  store: '/srv/shop',
  async add({ hosts }, app) {
    const unit = readFileSync(join(ways, 'shop.service'), 'utf8').replace('node server.js', () => app.run);
    // Its own slice keeps the unit's processor time across restarts, for --verbose.
    const sliced = unit.replace('[Service]', '[Service]\nSlice=system-shop.slice');
    for (const host of hosts) {
      writeFileSync(join(host.root, 'etc/systemd/system/shop.service'), sliced);
      await host.ok(['mkdir', '-p', '/srv/shop/releases']);
      await host.ok(['systemctl', 'daemon-reload']);
    }
  },
  async remove({ hosts }) {
    for (const host of hosts) await host.ok(['systemctl', 'stop', 'shop']);
    await Promise.all(hosts.map((host) => host.ok(['rm', '-rf', '/srv/shop', '/var/lib/private/shop'])));
  },
  async repair(site) {
    for (const host of site.hosts) {
      const [first] = (await host.ok(['ls', '/srv/shop/releases'])).split('\n');
      await host.ok(['ln', '-sfn', `/srv/shop/releases/${first}`, '/srv/shop/current']);
      await host.ok(['systemctl', 'restart', 'shop']);
      await askHaproxy(site, `set server shop/${host.name} state ready`);
    }
  },
} satisfies Partial<DeployMethod>;

export const script: DeployMethod = {
  ...withUnit,
  name: 'script',
  files: filesOf('shop.service', 'deploy.sh'),
  deploy: (app) => ['env', ...withTimes(app), 'bash', '/root/ways/deploy.sh', sourceOf(app)],
};

/** The command of ways/build.sh, with these further variables. */
export function buildCommand(source: Source, ...variables: string[]): string[] {
  const { ready, commands } = source;
  const ofSource = [`READY=${ready}`, `INSTALL=${commands.install}`, `BUILD=${commands.build}`];
  return ['env', ...ofSource, ...variables, 'bash', '/root/ways/build.sh', sourceOf(source)];
}

/** The script for one server that builds. */
export const buildingScript = (source: Source): DeployMethod => ({
  ...script,
  files: filesOf('shop.service', 'build.sh'),
  deploy: () => buildCommand(source),
});

export const ansible: DeployMethod = {
  ...withUnit,
  name: 'Ansible',
  files: filesOf(
    'shop.service',
    'ansible/ansible.cfg',
    'ansible/inventory',
    'ansible/deploy.yaml',
    'ansible/switch.yaml',
  ),
  deploy(app) {
    const variables = JSON.stringify({ source: sourceOf(app), ready: app.ready, drain: app.drain });
    return ['env', '-C', '/root/ways/ansible', 'ansible-playbook', 'deploy.yaml', '--extra-vars', variables];
  },
};

const repository = '/root/git/shop.git';

/** The hosts build nothing, so the repository has `node_modules` and the binary. */
export const capistrano: DeployMethod = {
  ...withUnit,
  name: 'Capistrano',
  files: filesOf(
    'shop.service',
    'capistrano/Capfile',
    'capistrano/config/deploy.rb',
    'capistrano/config/deploy/production.rb',
  ),
  async prepare({ desk }) {
    await desk.ok(['mkdir', '/root/git']);
    await desk.ok(['systemd-run', '--unit=git', 'git', 'daemon', '--export-all', '--base-path=/root/git']);
  },
  async add(site, app) {
    await withUnit.add(site, app);
    await site.desk.ok(['rm', '-rf', repository]);
    await site.desk.ok(['git', 'init', '--bare', '--initial-branch=main', repository]);
  },
  async publish({ desk }, app) {
    const settings = ['user.name=Ann', 'user.email=ann@example.com', 'gc.auto=0'].flatMap((one) => ['-c', one]);
    const git = ['git', '-C', sourceOf(app), `--git-dir=${repository}`, '--work-tree=.', ...settings];
    await desk.ok([...git, 'add', '--force', '.']);
    await desk.ok([...git, 'commit', '--quiet', '--message', 'Change it']);
    // A Git server has packed what it serves.
    await desk.ok([...git, 'repack', '-adq']);
  },
  deploy: (app) => ['env', '-C', '/root/ways/capistrano', ...withTimes(app), 'cap', 'production', 'deploy'],
};

const client = ['claudecluster', '--config', '/root/ann.yaml'];

export const rollBack = ({ name }: App): string[] => [...client, 'rollback', name, '--yes'];

export const claudecluster: DeployMethod = {
  name: 'claudecluster',
  files: filesOf('claudecluster.yaml'),
  store: '/var/lib/claudecluster',
  async prepare({ hosts, desk }) {
    // A single server has no load balancer.
    const defaults = `metrics: { listen: "127.0.0.1:7424" }\n${hosts.length > 1 ? readinessSetting : ''}`;
    for (const { root } of hosts) writeFileSync(join(root, 'etc/claudecluster/defaults.yaml'), defaults);
    await formCluster(hosts);
    const file = await (hosts[0] as Host).ok(['claudecluster', 'operator', 'create', 'ann', '--role', 'operator']);
    writeFileSync(join(desk.root, 'root/ann.yaml'), file, { mode: 0o600 });
  },
  async add({ hosts }, { name }) {
    await (hosts[0] as Host).ok(['claudecluster', 'services', 'create', name]);
  },
  async remove({ hosts }, { name }) {
    await (hosts[0] as Host).ok(['claudecluster', 'services', 'remove', name, '--yes']);
    const isGone = (): boolean =>
      hosts.every(({ root }) => !existsSync(join(root, claudecluster.store, 'services', name, 'releases')));
    await waitFor(`the hosts to delete ${name}`, isGone, { timeoutMs: 120_000, everyMs: 250 });
  },
  deploy: (app) => [...client, 'deploy', sourceOf(app), '--yes'],
  exportCa: ({ hosts }) => (hosts[0] as Host).ok(['claudecluster', 'domains', 'export-ca']),
  async leader({ hosts }) {
    await allHealthy(hosts);
    const { cluster } = await status(hosts[0] as Host);
    const leader = hosts.find(({ name }) => name === cluster.leader);
    if (leader === undefined) throw new Error('the cluster has no leader');
    return leader;
  },
  async finish({ desk }, { name }) {
    const hasEnded = async (): Promise<boolean> => {
      const { stdout } = await desk.run([...client, 'updates', 'watch', '--service', name, '--json']);
      return Boolean((JSON.parse(stdout.trim().split('\n').at(-1) ?? '') as { outcome?: string }).outcome);
    };
    await waitFor('the deployment to end', hasEnded, { timeoutMs: 180_000, everyMs: 1_000 });
  },
};
