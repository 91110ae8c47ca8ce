/** The shell script and Ansible methods. Both copy the build over SSH and use a unit without a guard. */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Host } from '../../test/hosts/support/host.ts';
import { allHealthy, builds, type Testbed } from './hosts.ts';
import { addresses, type Build, methodTimeouts, type UpdateMethod } from './way.ts';

const dist = '/opt/claudecluster/dist';
const file = (name: string): string => fileURLToPath(new URL(`ways/${name}`, import.meta.url));

/** The same daemon with the same rights; only systemd supervises it. */
const unit = `[Service]
ExecStartPre=
ExecStopPost=
EnvironmentFile=
Environment=CLAUDECLUSTER_SUPERVISOR_PID=1
ExecStart=
ExecStart=/usr/lib/claudecluster/node ${dist}/index.js daemon --config /etc/claudecluster/config.yaml
TimeoutStartSec=${methodTimeouts.healthSeconds}s
`;
const guardUnits = ['claudecluster-guard.path', 'claudecluster-guard.service', 'claudecluster-helper.path'];
const sshCommands = ['ssh-keygen', ...['host1', 'host2', 'host3'].map((host) => `ssh-copy-id root@${host}`)];

async function withoutGuard(host: Host): Promise<void> {
  await host.ok(['systemctl', 'mask', '--now', ...guardUnits]);
  const at = join(host.root, 'etc/systemd/system/claudecluster.service.d');
  mkdirSync(at, { recursive: true });
  writeFileSync(join(at, 'by-hand.conf'), unit);
  await host.ok(['systemctl', 'daemon-reload']);
}

export async function withGuardAgain(host: Host): Promise<void> {
  await host.ok(['rm', '-rf', '/etc/systemd/system/claudecluster.service.d', '/opt/claudecluster']);
  await host.ok(['systemctl', 'unmask', ...guardUnits]);
  await host.ok(['systemctl', 'daemon-reload']);
  await host.ok([
    'systemctl',
    'restart',
    'claudecluster.service',
    ...guardUnits.filter((one) => one.endsWith('.path')),
  ]);
}

async function reinstall({ hosts }: Testbed, { name }: Build): Promise<void> {
  for (const host of hosts) {
    await host.ok(['mkdir', '-p', dist]);
    await host.ok(['rsync', '-a', '--delete', `${builds}/${name}/`, `${dist}/`]);
    await host.ok(['rm', '-rf', `${dist}.bak`]);
    await host.ok(['systemctl', 'restart', '--no-block', 'claudecluster.service']);
  }
  await allHealthy(hosts);
}

const common = {
  async prepare({ hosts }: Testbed) {
    await Promise.all(hosts.map(withoutGuard));
  },
  repair: reinstall,
};

export const script: UpdateMethod = {
  ...common,
  id: 'script',
  name: 'a shell script over ssh',
  commands: sshCommands,
  files: [file('update.sh')],
  async prepare(testbed) {
    await common.prepare(testbed);
    copyFileSync(file('update.sh'), join(testbed.desk.root, 'root/update.sh'));
  },
  update({ desk, hosts }, { name, id }) {
    const waits = [String(methodTimeouts.healthSeconds), String(methodTimeouts.soakSeconds)];
    const argv = ['bash', '/root/update.sh', `${builds}/${name}`, id, ...waits, ...addresses(hosts)];
    return desk.run(argv, { timeoutMs: 300_000 });
  },
  async killController({ desk }) {
    await desk.run(['pkill', '-KILL', '-f', '/root/update.sh']);
  },
};

/** Logs in to each host once for each update. */
export const sharedScript: UpdateMethod = {
  ...script,
  id: 'shared',
  name: 'the script with shared ssh connections',
  async update(testbed, build) {
    const path = join(testbed.desk.root, 'root/.ssh/config');
    const before = readFileSync(path, 'utf8');
    writeFileSync(path, `${before}ControlMaster auto\nControlPath ~/.ssh/${build.id}-%h\nControlPersist 60\n`);
    try {
      return await script.update(testbed, build);
    } finally {
      writeFileSync(path, before);
    }
  },
};

const settings = '[defaults]\ninventory = hosts\n[ssh_connection]\npipelining = True\n';

export const ansible: UpdateMethod = {
  ...common,
  id: 'ansible',
  name: 'Ansible',
  commands: ['apt install ansible-core', ...sshCommands],
  files: [file('update.yaml')],
  async prepare(testbed) {
    await common.prepare(testbed);
    const at = join(testbed.desk.root, 'root/ansible');
    mkdirSync(at, { recursive: true });
    copyFileSync(file('update.yaml'), join(at, 'update.yaml'));
    writeFileSync(join(at, 'ansible.cfg'), settings);
    writeFileSync(join(at, 'hosts'), `[cluster]\n${addresses(testbed.hosts).join('\n')}\n`);
  },
  update({ desk }, { name, id }) {
    const variables = {
      release: `${builds}/${name}`,
      build: id,
      health_seconds: methodTimeouts.healthSeconds,
      soak_seconds: methodTimeouts.soakSeconds,
    };
    const argv = ['ansible-playbook', 'update.yaml', '--extra-vars', JSON.stringify(variables)];
    return desk.run(['env', '-C', '/root/ansible', ...argv], { timeoutMs: 300_000 });
  },
  async killController({ desk }) {
    await desk.run(['pkill', '-KILL', '-f', 'ansible-playbook']);
  },
};
