/** The site that every method deploys to: three hosts, and a fourth with HAProxy and the operator's tools. */
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { startBalancer } from '../../../test/hosts/support/balancers.ts';
import { type Fleet, startFleet } from '../../../test/hosts/support/fleet.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import { echoRoute } from '../../../test/hosts/support/traffic.ts';
import { repoRoot } from '../../../test/support/cli.ts';
import { installSshKey } from '../hosts.ts';

export interface Site {
  fleet: Fleet;
  hosts: Host[];
  desk: Host;
}

/** The files that each method's user maintains. The desk has a copy in /root/ways. */
export const ways = fileURLToPath(new URL('ways', import.meta.url));
/** The application's Git repository on the desk. */
export const source = '/root/shop';

/** @param packages directory with `this.deb` */
export async function startSite(packages: string): Promise<Site> {
  const also = ['openssh-server', 'ansible-core', 'capistrano', 'git', 'haproxy', 'socat'];
  const fleet = await startFleet(4, { packages, also });
  const [hosts, desk] = [fleet.hosts.slice(0, 3), fleet.hosts[3] as Host];
  const names = fleet.hosts.map(({ address, name }) => `${address} ${name}\n`).join('');
  try {
    await Promise.all(
      fleet.hosts.map(async (host) => {
        writeFileSync(join(host.root, 'etc/hosts'), `127.0.0.1 localhost\n${names}`);
        await host.ok(['systemctl', 'stop', 'haproxy']);
        await host.ok(['dpkg', '--install', '/packages/this.deb']);
        await host.ok(['ln', '-s', '/usr/lib/claudecluster/node', '/usr/local/bin/node']);
      }),
    );
    await installSshKey(desk, hosts);
    cpSync(ways, join(desk.root, 'root/ways'), { recursive: true });
    await desk.ok(['git', 'init', '--initial-branch=main', source]);
    // HAProxy ignores an agent that does not listen, so this file suits all methods.
    await startBalancer(desk, { file: 'haproxy-agent.cfg', port: 80, service: { name: 'shop', port: 3000 } });
    return { fleet, hosts, desk };
  } catch (thrown) {
    await fleet.stop();
    throw thrown;
  }
}

/** Commits a version of contrib/examples/node that records its start. */
export async function commitVersion({ desk }: Site, version: string, crashes = false): Promise<void> {
  const path = (file: string): string => join(desk.root, source, file);
  const program = [
    "import { writeFileSync } from 'node:fs';",
    `writeFileSync(process.env.STATE_DIRECTORY + '/started-${version}', '');`,
    crashes ? "await import('pg');" : '',
    readFileSync(join(repoRoot, 'contrib/examples/node/server.js'), 'utf8'),
    echoRoute,
  ];
  writeFileSync(path('server.js'), program.join('\n'));
  writeFileSync(path('package.json'), JSON.stringify({ name: 'shop', version, type: 'module' }));
  cpSync(join(ways, 'claudecluster.yaml'), path('claudecluster.yaml'));
  const git = ['git', '-C', source, '-c', 'user.name=Ann', '-c', 'user.email=ann@example.com'];
  await desk.ok([...git, 'add', '.']);
  await desk.ok([...git, 'commit', '--message', version]);
}

export function hasStarted({ hosts }: Site, version: string): boolean {
  const states = ['var/lib/private/shop', 'var/lib/private/claudecluster-services/shop'];
  return hosts.some(({ root }) => states.some((state) => existsSync(join(root, state, `started-${version}`))));
}

export const askHaproxy = ({ desk }: Site, command: string): Promise<string> =>
  desk.ok(['socat', '-t', '10', '-', '/run/haproxy/admin.sock'], { input: `${command}\n` });

export interface Instance {
  /** Null if the application does not answer. */
  version: string | null;
  inRotation: boolean;
}

/** Asks the application and HAProxy, never the method. */
export async function readInstances(site: Site): Promise<Instance[]> {
  const rows = (await askHaproxy(site, 'show stat')).split('\n').map((line) => line.split(','));
  const status = rows[0]?.indexOf('status') ?? -1;
  return Promise.all(
    site.hosts.map(async ({ name }) => {
      const { stdout } = await site.desk.run(['curl', '-fs', '--max-time', '5', `http://${name}:3000/`]);
      const inRotation = rows.some((row) => row[1] === name && row[status]?.startsWith('UP'));
      return { version: stdout.trim().split(' ')[1] ?? null, inRotation };
    }),
  );
}
