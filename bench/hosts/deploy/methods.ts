/** The four ways to deploy. Their files in ways/ all drain for 3 s, allow 10 s for a start, and soak for 3 s. */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readinessSetting } from '../../../test/hosts/support/balancers.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { status } from '../claudecluster.ts';
import { allHealthy, formCluster } from '../hosts.ts';
import { askHaproxy, type Site, source, ways } from './site.ts';

export interface DeployMethod {
  name: string;
  /** The files that the user maintains. */
  files: string[];
  /** Deploys the committed version from the desk. */
  argv: string[];
  /** Sets the method up, and runs the committed version on all hosts. */
  prepare(site: Site): Promise<void>;
  /** Finds the host whose daemon drives deployments, if the command does not. */
  leader?(site: Site): Promise<Host>;
  /** Waits for a deployment that outlives its command. */
  finish?(site: Site): Promise<void>;
  /** Does an operator's repairs, after the state has been measured. */
  repair?(site: Site): Promise<void>;
}

const filesOf = (...names: string[]): string[] => names.map((name) => join(ways, name));
const firstRelease = '/srv/shop/releases/20000101000000';

async function runFirstRelease(site: Site): Promise<void> {
  for (const host of site.hosts) {
    await host.ok(['ln', '-sfn', firstRelease, '/srv/shop/current']);
    await host.ok(['systemctl', 'restart', 'shop']);
    await askHaproxy(site, `set server shop/${host.name} state ready`);
  }
}

async function installUnit(site: Site): Promise<void> {
  for (const host of site.hosts) {
    await host.ok(['rm', '-rf', '/srv/shop']);
    cpSync(join(site.desk.root, source), join(host.root, firstRelease), { recursive: true });
    cpSync(join(ways, 'shop.service'), join(host.root, 'etc/systemd/system/shop.service'));
    await host.ok(['systemctl', 'daemon-reload']);
  }
  await runFirstRelease(site);
}

export const script: DeployMethod = {
  name: 'a shell script over ssh',
  files: filesOf('shop.service', 'deploy.sh'),
  argv: ['bash', '/root/ways/deploy.sh', source],
  prepare: installUnit,
  repair: runFirstRelease,
};

export const ansible: DeployMethod = {
  name: 'Ansible',
  files: filesOf(
    'shop.service',
    'ansible/ansible.cfg',
    'ansible/inventory',
    'ansible/deploy.yaml',
    'ansible/switch.yaml',
  ),
  argv: ['env', '-C', '/root/ways/ansible', 'ansible-playbook', 'deploy.yaml', '--extra-vars', `source=${source}`],
  prepare: installUnit,
  repair: runFirstRelease,
};

const cap = ['env', '-C', '/root/ways/capistrano', 'cap', 'production'];

export const capistrano: DeployMethod = {
  name: 'Capistrano',
  files: filesOf(
    'shop.service',
    'capistrano/Capfile',
    'capistrano/config/deploy.rb',
    'capistrano/config/deploy/production.rb',
  ),
  argv: [...cap, 'deploy'],
  async prepare(site) {
    await site.desk.ok(['systemd-run', 'git', 'daemon', '--export-all', '--base-path=/root', source]);
    await installUnit(site);
    // Only the first deployment to a host clones the repository, so that is not measured.
    await site.desk.ok([...cap, 'git:clone']);
  },
  repair: runFirstRelease,
};

const client = ['claudecluster', '--config', '/root/ann.yaml'];

export const claudecluster: DeployMethod = {
  name: 'claudecluster',
  files: filesOf('claudecluster.yaml'),
  argv: [...client, 'deploy', source, '--yes'],
  async prepare({ hosts, desk }) {
    for (const host of hosts) {
      await host.run(['systemctl', 'stop', 'shop']);
      const defaults = `metrics: { listen: "127.0.0.1:7424" }\n${readinessSetting}`;
      writeFileSync(join(host.root, 'etc/claudecluster/defaults.yaml'), defaults);
    }
    await formCluster(hosts);
    const first = hosts[0] as Host;
    await first.ok(['claudecluster', 'services', 'create', 'shop']);
    const file = await first.ok(['claudecluster', 'operator', 'create', 'ann', '--role', 'deployer']);
    writeFileSync(join(desk.root, 'root/ann.yaml'), file, { mode: 0o600 });
    await desk.ok(claudecluster.argv);
  },
  async leader({ hosts }) {
    await allHealthy(hosts);
    const { cluster } = await status(hosts[0] as Host);
    const leader = hosts.find(({ name }) => name === cluster.leader);
    if (leader === undefined) throw new Error('the cluster has no leader');
    return leader;
  },
  async finish({ desk }) {
    const hasEnded = async (): Promise<boolean> => {
      const { stdout } = await desk.run([...client, 'updates', 'watch', '--service', 'shop', '--json']);
      return Boolean((JSON.parse(stdout.trim().split('\n').at(-1) ?? '') as { outcome?: string }).outcome);
    };
    await waitFor('the deployment to end', hasEnded, { timeoutMs: 180_000, everyMs: 1_000 });
  },
};
