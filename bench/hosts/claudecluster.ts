import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Host } from '../../test/hosts/support/host.ts';
import { waitFor } from '../../test/support/wait.ts';
import { allHealthy, builds, type Testbed } from './hosts.ts';
import { withGuardAgain } from './scripted.ts';
import { methodTimeouts, type UpdateMethod } from './way.ts';

interface Status {
  cluster: { leader: string | null };
  update: object | null;
}

export async function status(host: Host): Promise<Status> {
  return JSON.parse(await host.ok(['claudecluster', 'status', '--json'])) as Status;
}

async function untilOver({ hosts }: Testbed): Promise<void> {
  const over = async (): Promise<boolean> => (await status(hosts[0] as Host)).update === null;
  await waitFor('the update to end', over, { timeoutMs: 300_000, everyMs: 500 });
  await allHealthy(hosts);
}

export const claudecluster: UpdateMethod = {
  id: 'claudecluster',
  name: 'claudecluster',
  commands: ['claudecluster operator create ann --role deployer > ann.yaml', 'scp ann.yaml desk:'],
  files: [],
  async prepare({ hosts, desk }) {
    for (const host of hosts) await withGuardAgain(host);
    await allHealthy(hosts);
    const file = await (hosts[0] as Host).ok(['claudecluster', 'operator', 'create', 'ann', '--role', 'deployer']);
    writeFileSync(join(desk.root, 'root/ann.yaml'), file, { mode: 0o600 });
  },
  // A node verifies its release within 15 s of its start.
  untilIdle: () => sleep(17_000),
  update({ desk }, { name }) {
    const wait = ['--health-timeout', `${methodTimeouts.healthSeconds}s`];
    const argv = ['claudecluster', '--config', '/root/ann.yaml', 'update', `${builds}/${name}`, '--yes', ...wait];
    return desk.run(argv, { timeoutMs: 300_000 });
  },
  /** The CLI only watches and the leader runs the update, so both are killed. */
  async killController({ hosts, desk }) {
    const { cluster } = await status(hosts[0] as Host).catch(() => status(hosts[1] as Host));
    const leads = hosts.find(({ name }) => name === cluster.leader);
    await desk.run(['pkill', '-KILL', '-f', 'ann.yaml']);
    await leads?.run(['systemctl', 'kill', '--kill-whom=main', '--signal=KILL', 'claudecluster.service']);
  },
  repair: untilOver,
};

export async function useDefaultHeartbeat({ hosts }: Testbed): Promise<void> {
  for (const host of hosts) {
    await host.ok(['sed', '-i', '/^heartbeatMs:/d', '/etc/claudecluster/config.yaml']);
    await host.ok(['systemctl', 'restart', 'claudecluster.service']);
    await allHealthy(hosts);
  }
}
